"""NoLoCo (Kolehmainen et al., arXiv 2506.10911): local steps, then an outer step with one partner and no all-reduce.

    skewbench train --algorithm bench/python/examples/noloco.py --topology base --workers 16

The rule and the defaults follow github.com/gensyn-ai/noloco: sparse_optimizer_c.py at 5e2adeb, and the configuration
c4_noloco_mean_100m_8. This version is simpler:

- The authors draw random pairs in each round. Here the topology names the partners. `base` gives fixed pairs in turn
  if the number of workers is a power of two. Any other graph gives the weighted mean of the neighbours.
- They send the slow weights and their change. Their step needs only the sum of the two, so one model is sent here.
- They also route batches between pipeline stages at random. Here a worker holds the whole model.
- Their local steps use Adam with clipped gradients. Here --optimizer decides.
"""

from collections.abc import Generator

from skewbench import Error
from skewbench.worker import Worker


def algorithm(w: Worker, every: int = 50, outer_rate: float = 0.7, outer_momentum: float = 0.5) -> Generator:
    """One step of one worker. A round has `every` steps, and ends with one model to each out-neighbour."""
    if every < 1:
        raise Error(f"NoLoCo needs every >= 1, not {every}")
    slow, momentum = w.state("slow", w.x), w.state("momentum")
    w.x = w.local_step()
    if (w.step + 1) % every != 0:
        return
    inbox = yield w.x
    mean = w.x + sum(weight * (other - w.x) for weight, other in inbox)
    momentum.copy_(outer_momentum * momentum + outer_rate * (mean - slow))
    slow += momentum
    w.x = slow
