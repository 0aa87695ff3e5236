"""Fine-tunes DistilBERT on the four topics of AG News, as Lin et al. (ICML 2021) and Vogels et al. (NeurIPS 2021) do."""

import csv
import random
from pathlib import Path

import torch
import transformers

import skewbench

TOPICS = ("1", "2", "3", "4")


def read_news(folder, name):
    """Returns (text, topic from 0) for each record of a file of AG News. Raises skewbench.Error if it is missing or malformed."""
    paths = [Path(folder or ".", below, name) for below in ("", "ag_news", "ag_news_csv")]
    path = next(filter(Path.is_file, paths), None)
    if path is None:
        raise skewbench.Error(f"{name} of AG News is missing in {paths[0].parent.resolve()}: specify its folder with --data")
    with open(path, newline="", encoding="utf-8-sig") as file:
        records = [record for record in csv.reader(file) if record and record[0] != "Class Index"]  # Kaggle's copy has a header
    for number, record in enumerate(records):
        if len(record) != 3 or record[0] not in TOPICS:
            raise skewbench.Error(f"record {number} of {path} is not a class from 1 to 4, a title and a text")
    return [(f"{title} {text}".replace("\\", " "), TOPICS.index(topic)) for topic, title, text in records]  # \ is a line break


def task(data, tokens=200, split=0, model="distilbert/distilbert-base-uncased"):
    """Returns the task for `model`, a name on Hugging Face or a folder. Texts are cut after `tokens` tokens.

    With `split`, train.csv is not needed: that many texts of test.csv are the training set, and only the others are tested.
    """
    test = read_news(data.folder, "test.csv")
    if not 0 <= split < len(test):
        raise skewbench.Error(f"split must be from 0 to {len(test) - 1}, not {split}")
    random.Random(0).shuffle(test)  # every seed has the same test set
    train, test = (test[:split], test[split:]) if split else (read_news(data.folder, "train.csv"), test)
    tokenizer = transformers.AutoTokenizer.from_pretrained(model)

    def encode(news):
        ids = tokenizer([text for text, _ in news], truncation=True, max_length=tokens)["input_ids"]
        return [{"input_ids": one, "labels": topic} for one, (_, topic) in zip(ids, news)]

    return skewbench.TorchTask(
        model=transformers.AutoModelForSequenceClassification.from_pretrained(model, num_labels=len(TOPICS)),
        loss=torch.nn.functional.cross_entropy,
        train=encode(train),
        test=sorted(encode(test), key=lambda sample: len(sample["input_ids"])),  # similar lengths need less padding
        collate=transformers.DataCollatorWithPadding(tokenizer),
        eval_batch=32)
