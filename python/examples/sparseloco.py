"""SparseLoCo (Sarfi et al., arXiv 2508.15706): local steps, then the largest entries of an error buffer, in two bits.

    skewbench train --algorithm bench/python/examples/sparseloco.py --topology complete

The rule and the defaults follow src/tplr/sparseloco.py and hparams/512M/sweeps/sparseloco.yaml of the authors' code.
We could not reach github.com/tplr-ai/SparseLoCo, and read the copy in github.com/QErywan/RobustDiLoCo at 276fa59.
As in that code, an entry is averaged over the workers that sent it, not over all workers.
So steps are large: tune outer_rate first. On the MLP with 16 workers, 0.3 trained far better than 1.

This version is simpler:

- An entry travels as 16 bits, of which 12 hold its index and 2 its bin. Tighter codes for the indices exist.
  The authors' code does not pack them at all.
- The outer rate applies once. Their code applies it twice, so their rate r is r * r here. Both default to 1.
- Their code takes only vectors and matrices. Here a convolution is a matrix with a filter in each row.
- Their local steps use AdamW with clipped gradients. Here --optimizer decides.
"""

from collections.abc import Generator

import torch
from torch import Tensor

from skewbench import Error
from skewbench.worker import Worker

SIDE = 64  # of a full chunk
BIN_EDGES = torch.tensor([-2.25, -0.75, 0.75])  # in standard deviations from the mean
BIN_BITS = 2
BINS = 2**BIN_BITS


def algorithm(
    w: Worker, every: int = 15, k: int = 128, error_decay: float = 0.95, outer_rate: float = 1.0
) -> Generator:
    """One step of one worker. A round has `every` steps, and ends with k entries of each full chunk to all others."""
    if every < 1 or not 1 <= k <= SIDE**2:
        raise Error(f"SparseLoCo needs every >= 1 and k from 1 to {SIDE**2}, not every={every} and k={k}")
    start, error = w.state("start", w.x), w.state("error")
    w.x = w.local_step()
    if (w.step + 1) % every != 0:
        return

    error.copy_(error_decay * error + (start - w.x))
    all_places = torch.arange(len(error), dtype=torch.float64)
    layout = [cut_into_chunks(matrix.long()) for matrix in w.tensors(all_places).values()]
    codes, levels = zip(*(encode(error[chunks], k) for chunks in layout))
    own = torch.cat([code.flatten() for code in codes]), torch.stack(levels)
    places, values = decode([own], layout, k)
    error[places] -= values

    inbox = yield own
    if len(inbox) != w.workers - 1:
        raise Error(f"SparseLoCo needs --topology complete, but a worker hears {len(inbox)} of {w.workers - 1} others")
    messages = {sender: message for sender, (_, message) in zip(w.senders, inbox)}
    messages[w.id] = own
    places, values = decode([messages[sender] for sender in range(w.workers)], layout, k)  # one order, so equal bits
    start -= outer_rate * mean_at(places, values, len(start))
    w.x = start


def cut_into_chunks(matrix: Tensor) -> Tensor:
    """Returns equal rectangles as [chunks, entries]. Each side is the largest divisor up to SIDE."""
    height, width = (max(side for side in range(1, SIDE + 1) if length % side == 0) for length in matrix.shape)
    return matrix.unfold(0, height, height).unfold(1, width, width).reshape(-1, height * width)


def kept_of(chunks: Tensor, k: int) -> int:
    """Returns how many entries each of these chunks sends."""
    return max(1, round(k * chunks.shape[1] / SIDE**2))


def encode(chunks: Tensor, k: int) -> tuple[Tensor, Tensor]:
    """Returns the codes [chunks, kept] of one tensor's largest entries, and the mean value [BINS] of each bin."""
    indices = chunks.abs().topk(kept_of(chunks, k), sorted=False).indices
    values = chunks.gather(1, indices)
    deviation = values.std() if values.numel() > 1 else 0
    bins = torch.bucketize(values, values.mean() + deviation * BIN_EDGES)
    return (indices * BINS + bins).short(), mean_at(bins.flatten(), values.flatten(), BINS)


def decode(messages: list[tuple[Tensor, Tensor]], layout: list[Tensor], k: int) -> tuple[Tensor, Tensor]:
    """Returns the places in the flat vector, and the values, of all entries of these messages."""
    codes, levels = (torch.stack(parts) for parts in zip(*messages))  # [messages, entries], [messages, tensors, BINS]
    lengths = [len(chunks) * kept_of(chunks, k) for chunks in layout]
    places, values = [], []
    for chunks, code, level in zip(layout, codes.split(lengths, dim=1), levels.unbind(dim=1)):
        indices = (code >> BIN_BITS).long().view(len(messages), len(chunks), -1)
        places.append(chunks.expand(len(messages), -1, -1).gather(2, indices).flatten())
        values.append(level.gather(1, (code & (BINS - 1)).long()).flatten())
    return torch.cat(places), torch.cat(values)


def mean_at(places: Tensor, values: Tensor, length: int) -> Tensor:
    """Returns a vector [length] with the mean of the values at each place, and zero where there is none."""
    return places.bincount(values, minlength=length) / places.bincount(minlength=length).clamp(min=1)
