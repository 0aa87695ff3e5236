"""A byte-level GPT on the Debian Administrator's Handbook, whose translations give each worker a language.

The text is in Debian's package debian-handbook (GPL-2+ or CC BY-SA 3.0). A sample's label is its language.
So with 8 workers, --skew label:100 gives each worker one language, and --skew iid gives each worker all.
"""

import html
import re
from pathlib import Path

import torch
from torch import nn
from torch.nn import functional

import skewbench

HANDBOOK = "/usr/share/doc/debian-handbook/html"  # unless --data names another folder
ORIGINAL = "en-US"
LANGUAGES = (ORIGINAL, "de-DE", "fr-FR", "nb-NO", "id-ID", "ru-RU", "ar-MA", "ja-JP")
BYTES = 256
TEST_EVERY = 10  # one page in this many is held out, in all languages alike
TEST_WINDOWS = 128  # of each language
SHORTEST_PARAGRAPH = 40  # characters
MOST_ENGLISH = 0.3  # of a translated paragraph's word triples


class Block(nn.Module):
    """Causal self-attention and a perceptron, each after a layer norm, as in GPT-2. Keeps the shape [N, T, width]."""

    def __init__(self, width, heads):
        super().__init__()
        self.heads = heads
        self.query_key_value = nn.Sequential(nn.LayerNorm(width), nn.Linear(width, 3 * width, bias=False))
        self.projection = nn.Linear(width, width)
        self.perceptron = nn.Sequential(
            nn.LayerNorm(width), nn.Linear(width, 4 * width), nn.GELU(), nn.Linear(4 * width, width)
        )

    def forward(self, x):
        by_head = self.query_key_value(x).unflatten(2, (3, self.heads, -1))
        query, key, value = by_head.permute(2, 0, 3, 1, 4)  # each [N, heads, T, width / heads]
        attended = functional.scaled_dot_product_attention(query, key, value, is_causal=True)
        x = x + self.projection(attended.transpose(1, 2).flatten(2))
        return x + self.perceptron(x)


class GPT(nn.Module):
    """Maps bytes [N, T] to scores [N, T, 256] for the byte that follows each. T is at most `context`."""

    def __init__(self, context, width, layers, heads):
        super().__init__()
        self.bytes = nn.Embedding(BYTES, width)
        self.positions = nn.Embedding(context, width)
        self.blocks = nn.Sequential(*(Block(width, heads) for _ in range(layers)))
        self.scores = nn.Sequential(nn.LayerNorm(width), nn.Linear(width, BYTES))
        for embedding in (self.bytes, self.positions):
            nn.init.normal_(embedding.weight, std=width**-0.5)

    def forward(self, text):
        return self.scores(self.blocks(self.bytes(text) + self.positions.weight[: text.shape[1]]))


def paragraphs(page):
    """Returns the paragraphs of an HTML file as plain text."""
    found = re.findall(r'<div class="para">(.*?)</div>', page.read_text(encoding="utf-8"), re.DOTALL)
    return [" ".join(html.unescape(re.sub(r"<[^>]+>", "", text)).split()) for text in found]


def word_triples(text):
    words = text.split()
    return set(zip(words, words[1:], words[2:]))


def read(folder, language):
    """Returns the training and the test text as bytes, without the paragraphs that were left in English."""
    train, test = [], []
    for number, original in enumerate(sorted((folder / ORIGINAL).glob("*.html"))):
        english = set() if language == ORIGINAL else word_triples(" ".join(paragraphs(original)))
        part = test if number % TEST_EVERY == 0 else train
        for text in paragraphs(folder / language / original.name):
            triples = word_triples(text)
            if len(text) >= SHORTEST_PARAGRAPH and len(triples & english) <= MOST_ENGLISH * len(triples):
                part.append(text)
    return "\n".join(train).encode(), "\n".join(test).encode()


def cut(texts, context, most=None):
    """Returns samples (bytes, the bytes that follow them) and their languages [count].

    Every text gives the same number of windows, at most `most`. They do not overlap, and span their whole text.
    """
    length = context + 1
    parts = [torch.frombuffer(bytearray(text), dtype=torch.uint8).unfold(0, length, length) for text in texts]
    count = min(map(len, parts))
    if most:
        count = min(count, most)
    chosen = [part[torch.arange(count) * len(part) // count] for part in parts]
    windows = torch.stack(chosen, dim=1).flatten(0, 1).long()  # the languages take turns
    return torch.utils.data.TensorDataset(windows[:, :-1], windows[:, 1:]), torch.arange(len(texts)).repeat(count)


def loss(scores, following):
    """Returns the cross-entropy in nats per byte."""
    return functional.cross_entropy(scores.flatten(0, 1), following.flatten())


def task(data, context=32, width=64, layers=2, heads=4):
    """Returns the task. The defaults suit one CPU core."""
    if width % heads:
        raise skewbench.Error(f"width must be a multiple of the {heads} heads, not {width}")
    folder = Path(data.folder or HANDBOOK)
    if not (folder / ORIGINAL).is_dir():
        raise skewbench.Error(
            f"{folder} lacks the handbook; install the package debian-handbook, or pass its folder html as --data"
        )
    train_texts, test_texts = zip(*(read(folder, language) for language in LANGUAGES))
    train, languages = cut(train_texts, context)
    test, _ = cut(test_texts, context, TEST_WINDOWS)
    model = GPT(context, width, layers, heads)
    return skewbench.TorchTask(model=model, loss=loss, train=train, test=test, labels=languages)
