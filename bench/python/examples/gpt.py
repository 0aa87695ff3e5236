"""Trains a character-level GPT on the King James Bible. A sample's label is its book, so --skew divides the books among the workers."""

import re
import subprocess

import torch
from torch import nn
from torch.nn import functional

import skewbench

TEST_EVERY = 50  # one window in this many is held out


class Block(nn.Module):
    """Causal self-attention and a perceptron, each after a layer norm, as in GPT-2 (Radford et al. 2019). Keeps the shape [N, T, width]."""

    def __init__(self, width, heads):
        super().__init__()
        self.heads = heads
        self.query_key_value = nn.Sequential(nn.LayerNorm(width), nn.Linear(width, 3 * width, bias=False))
        self.projection = nn.Linear(width, width)
        self.perceptron = nn.Sequential(nn.LayerNorm(width), nn.Linear(width, 4 * width), nn.GELU(), nn.Linear(4 * width, width))

    def forward(self, x):
        query, key, value = self.query_key_value(x).unflatten(2, (3, self.heads, -1)).permute(2, 0, 3, 1, 4)  # each [N, heads, T, -1]
        attended = functional.scaled_dot_product_attention(query, key, value, is_causal=True)
        x = x + self.projection(attended.transpose(1, 2).flatten(2))
        return x + self.perceptron(x)


class GPT(nn.Module):
    """Maps characters [N, T] to scores [N, T, alphabet] for the character that follows each. T is at most `context`."""

    def __init__(self, alphabet, context, width, layers, heads):
        super().__init__()
        self.characters = nn.Embedding(alphabet, width)
        self.positions = nn.Embedding(context, width)
        self.blocks = nn.Sequential(*(Block(width, heads) for _ in range(layers)))
        self.scores = nn.Sequential(nn.LayerNorm(width), nn.Linear(width, alphabet))
        for embedding in (self.characters, self.positions):
            nn.init.normal_(embedding.weight, std=width**-0.5)

    def forward(self, text):
        return self.scores(self.blocks(self.characters(text) + self.positions.weight[: text.shape[1]]))


class Windows(torch.utils.data.Dataset):
    """Samples (characters, the characters that follow them) from `windows` [count, context + 1]. `books` [count] are their labels."""

    def __init__(self, windows, books):
        self.windows, self.books = windows, books

    def __len__(self):
        return len(self.windows)

    def __getitem__(self, index):
        window = self.windows[index]
        return window[:-1], window[1:]


def read_books():
    """Returns the 66 books as bytes, with one verse a line. Debian's bible-kjv-text is compressed, and the program `bible` prints it."""
    try:
        printed = subprocess.run(["bible", "-f", "Gen1:1-Rev22:21"], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, check=True).stdout
    except FileNotFoundError:
        raise skewbench.Error("the program bible is missing: install the packages bible-kjv and bible-kjv-text") from None
    books = {}
    for book, verse in re.findall(rb"^(\d?[A-Za-z]+)\d+:\d+ (.*\n)", printed, re.MULTILINE):
        books.setdefault(book, []).append(verse)
    return [b"".join(verses) for verses in books.values()]


def cut(books, context):
    """Returns the size of the alphabet, the training set and the test set. Windows neither overlap nor cross the end of a book."""
    alphabet = bytes(sorted(set().union(*books)))
    codes = bytes.maketrans(alphabet, bytes(range(len(alphabet))))
    texts = [torch.frombuffer(bytearray(book.translate(codes)), dtype=torch.uint8) for book in books]
    parts = [text[: len(text) - len(text) % (context + 1)].view(-1, context + 1) for text in texts]
    windows, labels = torch.cat(parts).long(), torch.repeat_interleave(torch.tensor([len(part) for part in parts]))
    is_test = torch.arange(len(windows)) % TEST_EVERY == 0
    return len(alphabet), Windows(windows[~is_test], labels[~is_test]), Windows(windows[is_test], labels[is_test])


def loss(scores, following):
    """Returns the cross-entropy in nats per character."""
    return functional.cross_entropy(scores.flatten(0, 1), following.flatten())


def task(data, context=32, width=64, layers=2, heads=4):
    """Returns the task. The defaults suit one CPU core."""
    if width % heads:
        raise skewbench.Error(f"width must be a multiple of the {heads} heads, not {width}")
    alphabet, train, test = cut(read_books(), context)
    return skewbench.TorchTask(model=GPT(alphabet, context, width, layers, heads), loss=loss, train=train, test=test, labels=train.books)
