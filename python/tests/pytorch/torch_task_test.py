"""Tests TaskRunner in one process, against plain PyTorch."""

import copy
import itertools
import random
import re
import types

import numpy as np
import torch
from torch import nn
from torch.nn import functional as F
from torch.utils.data import ConcatDataset, Subset, TensorDataset

from skewbench import Error
from tests.pytorch.task_fixture import TEXTS, TOKENS, VECTORS, Module, Samples, TaskTest, Worker, X, Y


def after_probe(action, **parts):
    """Returns a module that calls action(module) for batches of 8, which the probe does not use."""
    return Module(lambda m, x: (m.fc(x), len(x) == 8 and action(m))[0], **parts)


class CallTest(TaskTest):
    def test_a_pair_of_named_inputs_and_target_is_passed_by_name(self):
        model, named = nn.Bilinear(6, 6, 3), [({"input2": x.abs(), "input1": x}, y) for x, y in VECTORS]
        self.assertTrue(
            torch.equal(
                Worker(copy.deepcopy(model), named).gradient(), Worker(model, TensorDataset(X, X.abs(), Y)).gradient()
            )
        )

    def test_common_mistakes_get_advice(self):
        columns = [{"x": x, "id": 0, "label": y} for x, y in VECTORS]
        for options, remedy in (
            ({"loss": None}, "pass loss="),
            ({"data": (X, X)}, "TensorDataset"),
            ({"data": columns}, "one input"),
        ):
            with self.assertRaisesRegex(Error, remedy):
                Worker(nn.Sequential(nn.Linear(6, 3)), **options)


class ModuleTest(TaskTest):
    def test_parameters_and_gradients_are_views(self):
        model = nn.Sequential(nn.LazyLinear(4), nn.LazyBatchNorm1d())
        worker = Worker(model)
        gradient = worker.gradient()
        for name, parameter in model.named_parameters():
            self.assertEqual(parameter.data_ptr(), worker.x[worker.ranges[name]].data_ptr())
            self.assertEqual(parameter.grad.data_ptr(), gradient[worker.ranges[name]].data_ptr())
        vectors = [
            (kind, 4, 1) for kind in ("bias", "norm_scale", "norm_shift", "running_statistic", "running_statistic")
        ]
        self.assertEqual([row[1:] for row in worker.runner.tensors], [("weight", 4, 6), *vectors])

    def test_tied_frozen_and_constant_tensors(self):
        model = Module(
            lambda m, t: m.fc(m.table(t).mean(1)) + m.mask,
            table=nn.Embedding(6, 6),
            mask=torch.tensor([0] * 5 + [-torch.inf]),
        )
        model.table.weight, model.fc.bias.requires_grad = model.fc.weight, False
        self.assertEqual(self.assert_trains_like_pytorch(model, TEXTS), ["fc.weight"])

    def test_recurrent_layers_sparse_gradients_and_two_inputs(self):
        for kind in (nn.LSTM, nn.GRU):
            parts = {
                "table": nn.Embedding(6, 4, sparse=True),
                "rnn": kind(4, 3, 2, batch_first=True, bidirectional=True),
            }
            model = Module(lambda m, t, x: m.fc(m.rnn(m.table(t))[0][:, -1] + x), **parts)
            self.assert_trains_like_pytorch(model, TensorDataset(TOKENS, X, Y))

    def test_transformer(self):
        parts = {
            "table": nn.Embedding(6, 6),
            "layer": nn.TransformerEncoderLayer(6, 2, 8, dropout=0.0, batch_first=True),
        }
        self.assert_trains_like_pytorch(Module(lambda m, t: m.fc(m.layer(m.table(t))[:, 0]), **parts), TEXTS)

    def test_other_precisions(self):
        for dtype, tolerance in ((torch.float64, 1e-5), (torch.bfloat16, 1e-2)):
            self.assert_trains_like_pytorch(
                Module(lambda m, x: m.fc(x.to(m.fc.weight.dtype)).float()).to(dtype), tolerance=tolerance
            )

    def test_batch_norm_hands_over_the_statistics_of_the_batch(self):
        worker = Worker(nn.BatchNorm1d(6))
        for name, expected in (("running_mean", X[:8].mean(0)), ("running_var", X[:8].var(0))):
            self.assertLess((worker.gradient()[worker.ranges[name]] - expected).abs().max(), 1e-5)

    def test_batch_norm_with_any_momentum_once_or_twice(self):
        uses = (lambda m, x: m.norm(m.fc(x)), lambda m, x: m.norm(m.fc(m.norm(x))))
        for momentum, function in itertools.product((0.1, 0.01, 1.0, None), uses):
            self.assert_trains_like_pytorch(Module(function, norm=nn.BatchNorm1d(6, momentum=momentum)))

    def test_spectral_norm(self):
        for wrap in (nn.utils.spectral_norm, nn.utils.parametrizations.spectral_norm):
            self.assertEqual(len(self.assert_trains_like_pytorch(wrap(nn.Linear(6, 3)))), 4)

    def test_moving_averages_however_they_are_written(self):
        writes = (
            lambda m, v: m.mean.copy_(v),
            lambda m, v: m.mean.data.copy_(v),
            lambda m, v: setattr(m.mean, "data", v),
        )
        for write in (*writes, lambda m, v: setattr(m, "mean", v)):

            def centre(m, x, write=write):
                if m.training:
                    write(m, 0.7 * m.mean + 0.3 * m.fc(x).mean(0).detach())
                return m.fc(x - m.mean)

            self.assertIn("mean", self.assert_trains_like_pytorch(Module(centre, mean=torch.zeros(6))))

    def test_unused_parameters_on_request(self):
        model = Module(lambda m, x: m.fc(m.rare(x) if len(x) == 9 else x), rare=nn.BatchNorm1d(6))
        self.assert_trains_like_pytorch(model, find_unused_parameters=True)

    def test_a_loss_with_parameters_is_trained(self):
        worker = Worker(Module(), loss=Module(lambda m, output, y: F.cross_entropy(m.fc(output), y)))
        self.assertTrue(worker.gradient()[worker.ranges["loss.fc.bias"]].all())

    def test_random_numbers_depend_on_the_key_alone(self):
        workers = [Worker(Module(), Samples(draw)) for draw in (lambda: torch.rand(()), random.random, np.random.rand)]
        for worker in (*workers, Worker(nn.Sequential(nn.Dropout(), Module()).eval())):
            keys, evaluation = [(1, 0, 0), (2, 0, 0), (1, 1, 0), (1, 0, 1)], worker.evaluate()
            gradients = [tuple(worker.gradient(key=key).tolist()) for key in keys * 2]
            self.assertEqual((gradients[:4], len(set(gradients)), worker.evaluate()), (gradients[4:], 4, evaluation))

    def test_fingerprint_covers_what_is_outside_the_vector(self):
        cases = ((X, VECTORS), (X, VECTORS), (-X, VECTORS), (X, TensorDataset(-X, Y)))
        prints = [Worker(Module(constant=constant), data).runner.fingerprint() for constant, data in cases]
        self.assertEqual([prints.index(each) for each in prints], [0, 0, 2, 3])


class Classifier(nn.EmbeddingBag):
    """Has the interface of a Hugging Face model."""

    def forward(self, input_ids, labels=None, **others):
        assert not others
        logits = super().forward(input_ids)
        return types.SimpleNamespace(logits=logits, loss=None if labels is None else F.cross_entropy(logits, labels))


class DataTest(TaskTest):
    def test_stored_targets_are_used_only_if_samples_confirm_them(self):
        for targets, reads in ((Y, 64), (Y.flip(0), 264), (Y[:5], 264), (None, 264)):
            data = Samples(targets=targets)
            runner = Worker(
                Module(), ConcatDataset([Subset(data, range(50, 200)), Subset(data, range(50))]), test=VECTORS
            ).runner
            data.reads = 0
            self.assertEqual(
                [runner.labels("train"), runner.labels("train"), data.reads], [Y.roll(-50).tolist()] * 2 + [reads]
            )

    def test_labels_are_numbered_alike_in_both_sets(self):
        runner = Worker(Module(), labels=["c", "b"] * 100, test_labels=lambda sample: "abc"[sample[1]]).runner
        self.assertEqual((runner.labels("train")[:2], runner.labels("test")[:3]), ([1, 0], [2, 0, 1]))

    def test_regression_has_one_label_and_no_accuracy(self):
        worker = Worker(Module(lambda m, x: m.fc(x).sum(1)), [(x.numpy(), x.sum().item()) for x in X], F.mse_loss)
        self.assertEqual((set(worker.runner.labels("train")), worker.runner.has_accuracy), ({0}, False))
        self.assertTrue(worker.gradient().any())

    def test_hugging_face_datasets(self):
        try:
            import datasets
        except ImportError:
            self.skipTest("this interpreter lacks the package datasets")
        table = datasets.Dataset.from_dict(
            {"text": ["a"] * 200, "input_ids": TOKENS.tolist(), "label": Y.tolist(), "site": [7, 4] * 100}
        )
        order, model = list(range(199, -1, -1)), Classifier(6, 3)
        expected, table = Worker(copy.deepcopy(model), Subset(TEXTS, order)), table.select(order)
        for form, loss in itertools.product((None, "torch", "numpy"), (None, F.cross_entropy)):
            worker = Worker(copy.deepcopy(model), table.with_format(form), loss, labels="site")
            self.assertTrue(torch.equal(worker.gradient(), expected.gradient()))
            self.assertEqual((worker.evaluate(), worker.runner.labels("test")), (expected.evaluate(), [0, 1] * 100))
        self.assertEqual(
            Worker(nn.EmbeddingBag(6, 3), table.remove_columns("site")).runner.labels("train"), Y[order].tolist()
        )
        parity = table.with_transform(
            lambda rows: {"input_ids": rows["input_ids"], "label": [y % 2 for y in rows["label"]]}
        )
        self.assertEqual(Worker(model, parity).runner.labels("train"), (Y[order] % 2).tolist())
        for wrong in (datasets.DatasetDict(train=table), table.to_iterable_dataset()):
            self.assertRaisesRegex(Error, "train=.* must be a", Worker, model, wrong)

    def test_accuracy_per_token_where_length_and_classes_are_equal(self):
        target = TOKENS.masked_fill(TOKENS == 0, -100)

        def next_token(m, t, y):
            scores = 9 * F.one_hot(t.roll(-1, 1), 6) + m.fc.bias
            return scores, F.cross_entropy(scores[:, :-1].mT, y[:, 1:])

        for function, loss in (
            (lambda m, t: 9 * F.one_hot(t, 6) + m.fc.bias, lambda s, y: F.cross_entropy(s.mT, y)),
            (lambda m, t: (9 * F.one_hot(t, 6) + m.fc.bias).mT, F.cross_entropy),
            (next_token, None),
        ):
            _, top1, top5, _, targets = Worker(Module(function), TensorDataset(TOKENS, target), loss).evaluate()
            self.assertEqual((top1 / targets, top5 / targets), (1, 1))

    def test_ties_go_to_the_lower_class_and_nan_misses(self):
        worker = Worker(Module(), TensorDataset(X, torch.arange(200) % 6))
        for value, hits in ((0, (9, 42)), (torch.nan, (0, 0))):
            worker.x.fill_(value)
            self.assertEqual(worker.evaluate()[1:3], hits)


class ErrorTest(TaskTest):
    def test_each_error_gives_its_message(self):
        ragged = [(X[0, :n], 0) for n in (5, 6)]
        for message, model, options in (
            (
                "fc.bias changed shape from (6,) to (7,)",
                after_probe(lambda m: setattr(m.fc.bias, "data", torch.zeros(7))),
                {},
            ),
            (
                "fc.weight changed shape from (6, 6) to (7, 6)",
                after_probe(lambda m: setattr(m, "fc", nn.Linear(6, 7))),
                {},
            ),
            (
                "replaced, removed or froze parameter fc.weight",
                after_probe(lambda m: setattr(m, "fc", nn.Linear(6, 6))),
                {},
            ),
            ("added parameter more.weight", after_probe(lambda m: setattr(m, "more", nn.Linear(6, 6))), {}),
            ("wrote to parameter fc.bias", after_probe(lambda m: m.fc.bias.detach().zero_()), {}),
            ("late changed", after_probe(lambda m: m.late.data.add_(1), late=torch.zeros(1)), {}),
            ("spare.weight and 1 more got no gradient", Module(spare=nn.Linear(1, 1)), {}),
            ("fc.weight and 1 more got no gradient", Module(lambda m, x: m.fc(x).detach()), {}),
            ("spare.weight has no shape", Module(spare=nn.LazyLinear(1)), {}),
            ("no trainable parameters", nn.ReLU(), {}),
            ("z must be real and dense", Module(z=nn.Parameter(torch.tensor(1j))), {}),
            ("a and b share memory", Module(a=nn.Parameter(X), b=nn.Parameter(X.t())), {}),
            ("scalar tensor, but has the shape (4,)", Module(), {"loss": nn.CrossEntropyLoss(reduction="none")}),
            ("scalar tensor, but has the type float", Module(), {"loss": lambda *_: 1.0}),
            ("loss= must be a function", Module(), {"loss": nn.CrossEntropyLoss}),
            ("loss= needs a target", Module(), {"data": X}),
            ("the train set has no samples", Module(), {"data": []}),
            ("sample[0] has the shapes (5,) and (6,)", Module(), {"data": ragged}),
            ("200 samples but 2 labels", Module(), {"labels": [0, 1]}),
            ("train sample 0 has the label 0.5", Module(), {"labels": [0.5] * 200}),
            ("no column 'book'", Module(), {"labels": "book"}),
        ):
            with self.assertRaisesRegex(Error, re.escape(message), msg=message):
                worker = Worker(model, **options)
                worker.runner.labels("train")
                worker.gradient()
                worker.runner.check()
        self.assertRaisesRegex(Error, "a worker has no samples", Worker(Module()).gradient, [])
