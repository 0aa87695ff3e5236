"""The task that scorer_test.py trains: a tagger whose samples have from 0 to 7 targets, sorted by that number."""

import torch
from torch import nn

import skewbench

TAGS = 5


def samples(count):
    tokens = torch.randint(TAGS, (count, 8))
    tags = torch.where(torch.rand(count, 8) < 0.8, tokens, 0)
    tags[torch.arange(8) >= torch.arange(count)[:, None] * 8 // count] = -100
    return torch.utils.data.TensorDataset(tokens, tags)


def loss(scores, tags):
    return nn.functional.cross_entropy(scores.mT, tags)


def task(data, eval_batch=128, with_metrics=False):
    metrics = {"perplexity": lambda scores, tags: loss(scores, tags).exp(), "precision": lambda *_: -2}
    model, train, test = nn.Embedding(TAGS, TAGS), samples(64), samples(600)
    return skewbench.TorchTask(
        model, loss, train, test, eval_batch=eval_batch, metrics=metrics if with_metrics else None
    )
