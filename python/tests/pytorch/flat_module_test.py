"""Tests that workers which share a module are trained and evaluated as if each had its own, or are rejected."""

import copy
import functools
import itertools
import random
import re
import types
import warnings

import numpy as np
import torch
from torch import nn
from torch.nn import functional as F
from torch.nn.utils import prune

import skewbench
from skewbench import Error
from tests.pytorch.task_fixture import TEXTS, VECTORS, Module, Samples, TaskTest, Worker, X, Y


class MergingAdapter(nn.Module):
    """eval() adds a low-rank product to the weight and train() subtracts it, both through .data."""

    def __init__(self, is_frozen):
        super().__init__()
        self.weight = nn.Parameter(torch.randn(1000, 6), requires_grad=not is_frozen)
        self.a, self.b = nn.Parameter(torch.randn(2, 6)), nn.Parameter(torch.zeros(1000, 2))
        self.merged = False

    def train(self, mode=True):
        if self.merged == mode:
            self.weight.data += (-1 if mode else 1) * (self.b @ self.a).data
            self.merged = not mode
        return super().train(mode)

    def forward(self, x):
        return F.linear(x, self.weight if self.merged else self.weight + self.b @ self.a)[:, :6]


class CachedProperty(nn.Linear):
    @functools.cached_property
    def doubled(self):
        return 2 * self.weight

    def forward(self, x):
        return F.linear(x, 2 * self.weight if self.training else self.doubled, self.bias)


class CachedMethod(CachedProperty):
    @functools.lru_cache  # noqa: B019
    def _doubled(self):
        return 2 * self.weight

    doubled = property(lambda self: self._doubled())


class ClearedCache(CachedProperty):
    def train(self, mode=True):
        vars(self).pop("doubled", None)
        return super().train(mode)


class CacheClearedByTrainingBatch(CachedProperty):
    """Its cache is stale when one worker is evaluated after another."""

    def forward(self, x):
        if self.training:
            vars(self).pop("doubled", None)
        return super().forward(x)


def after(action, **parts):
    """Returns a linear layer whose output is scaled by action(module, x), unless that returns None."""

    def function(m, x):
        factor = action(m, x)
        return m.fc(x) * (1 if factor is None else factor)

    return Module(function, **parts)


def warm_up(m, x):
    if m.training:
        m.steps += 1
    return 2 if m.steps > 2 else 1


def anneal(m, x):
    if m.training:
        m.schedule.heat *= 0.5
    return 1 + m.schedule.heat


def grow_table(m, x):
    if len(x) > m.length:
        m.length = len(x)
        m.register_buffer("table", torch.arange(len(x))[:, None].cos(), persistent=False)
    return m.table[: len(x)]


def rescale(m, x):
    if len(x) != m.length:
        m.length = len(x)
        m.register_buffer("frequency", torch.tensor(1 / len(x)), persistent=False)
    return m.frequency


class SharingTest(TaskTest):
    def test_state_that_is_derived_from_parameters_is_derived_for_each_worker(self):
        for model in (MergingAdapter(True), MergingAdapter(False), ClearedCache(6, 6)):
            self.assert_trains_like_pytorch(model)

    def test_merging_leaves_no_rounding_behind(self):
        worker = Worker(MergingAdapter(is_frozen=True))
        worker.x += 0.3
        before = worker.gradient()
        worker.evaluate()
        self.assertTrue(torch.equal(worker.gradient(), before))

    def test_hooks_that_compute_the_weight(self):
        warnings.simplefilter("ignore", FutureWarning)
        for wrap in (nn.utils.weight_norm, lambda layer: prune.l1_unstructured(layer, "weight", 0.5)):
            layer = nn.Linear(6, 3)
            self.assert_trains_like_pytorch(wrap(copy.deepcopy(layer)), plain=wrap(layer))

    def test_each_worker_counts_its_own_steps(self):
        self.assertEqual(self.assert_trains_like_pytorch(after(warm_up, steps=torch.tensor(0)))[2:], ["steps"])

    def test_a_frozen_teacher_follows_its_own_student(self):
        def teach(m, x):
            if m.training:
                m.teacher.weight.data.lerp_(m.fc.weight.data, 0.5)
            return m.teacher(x)

        model = after(teach, teacher=nn.Linear(6, 6).requires_grad_(False))
        self.assertEqual(self.assert_trains_like_pytorch(model)[2:], ["teacher.weight"])

    def test_harmless_caches_and_masks_pass(self):
        for model in (
            after(grow_table, length=0, table=torch.zeros(0, 1)),
            after(grow_table, length=7, table=torch.arange(7)[:, None].cos()),
            after(rescale, length=0),
            after(lambda m, x: m.history.append(x.mean()), history=[]),
            after(lambda m, x: setattr(m, "last_input", x)),
            after(lambda m, x: m.mask.copy_(torch.eye(6)[0].log()).exp(), mask=torch.eye(6)[0].log()),
        ):
            self.assertEqual(self.assert_trains_like_pytorch(model), ["fc.weight", "fc.bias"])

    def test_samples_that_differ_in_the_replica_give_notes_and_no_error(self):
        worker = Worker(Module(), Samples(random.SystemRandom().random), check="all")
        worker.gradient()
        self.assertRegex(" ".join(worker.runner.notes), "the replica's model or samples differ.*number of ranks")

    def test_checking_all_batches_changes_no_gradient(self):
        model = nn.Sequential(nn.Dropout(inplace=True), nn.Linear(6, 3), nn.BatchNorm1d(3))
        gradients = []
        for check in ("sample", "auto", "all"):
            torch.manual_seed(1)
            worker = Worker(copy.deepcopy(model), check=check)
            gradients.append(torch.empty_like(worker.x))
            worker.runner.gradient(worker.x, (X[:8].clone(), Y[:8]), gradients[-1], (1, 0, 0))
        self.assertTrue(torch.equal(*gradients[:2]) and torch.equal(*gradients[1:]))

    def test_rounding_noise_is_not_hidden_state(self):
        noise = random.SystemRandom()
        Worker(after(lambda m, x: 1 + 1e-6 * noise.random()), check="all").gradient()

    def test_hidden_state_is_an_error(self):
        def remember(m, x):
            earlier, m.hidden = m.hidden, x.mean() + 2
            return earlier

        def cool_rarely(m, x):
            if len(x) == 8:
                m.heat /= 2
            return m.heat

        def update_rarely(m, x):
            if len(x) == 8:
                m.target.copy_(x[0])

        def initialise_once(m, x):
            if not m.is_ready:
                m.scale.copy_(x.std())
                m.is_ready = True
            return m.scale

        def clamp(m, x):
            m.fc.weight.data.clamp_(-1, 1)

        calls, tied = itertools.count(), Module(lambda m, x: m.fc(x) @ m.shadow[0])
        tied.shadow = [tied.fc.weight.data.t()]
        stateful_loss = Module(
            lambda m, scores, y: F.cross_entropy(scores, y) * (remember(m, scores.data) or 1), hidden=None
        )
        norm = functools.cache(lambda layer: layer.weight.norm())
        hidden = "outside state_dict()"
        cases = (
            (hidden, after(remember, hidden=None), {}),
            (hidden, after(lambda m, x: None if m.training else remember(m, x), hidden=None), {}),
            (hidden, Module(), {"loss": stateful_loss.requires_grad_(False)}),
            (hidden, after(cool_rarely, heat=1.0), {}),
            (hidden, after(warm_up, steps=0), {}),
            (hidden, after(anneal, schedule=types.SimpleNamespace(heat=1.0)), {}),
            (hidden, after(lambda m, x: next(calls)), {}),
            (hidden, after(lambda m, x: m.first.setdefault(0, x.std()), first={}), {}),
            (hidden, after(lambda m, x: m.generator.random(), generator=np.random.default_rng(1)), {}),
            (hidden, after(lambda m, x: None if m.training else norm(m.fc)), {}),
            (hidden, after(initialise_once, scale=torch.ones(()), is_ready=False, fc=nn.LazyLinear(6)), {}),
            (hidden, CachedProperty(6, 6), {}),
            (hidden, CachedMethod(6, 6), {}),
            (hidden, CacheClearedByTrainingBatch(6, 6), {}),
            (hidden, tied, {}),
            ("target changed", after(update_rarely, target=torch.zeros(6)), {}),
            ("wrote to parameter fc.weight", after(clamp), {}),
            ("wrote to parameter weight", nn.EmbeddingBag(6, 6, max_norm=0.5), {"data": TEXTS}),
        )
        for index, (message, model, options) in enumerate(cases):
            with self.assertRaisesRegex(Error, re.escape(message), msg=f"case {index}"):
                worker = Worker(model, **options)
                worker.gradient()
                worker.runner.check()

    def test_the_last_batch_in_a_closure_is_rejected_once_it_matters(self):
        def remembering(start):
            last = [1]

            def remember(m, x):
                if m.training:
                    m.steps += 1
                    earlier, last[0] = last[0], x.mean() + 2
                    return earlier if m.steps > start else None

            return after(remember, steps=torch.tensor(0))

        self.assertRaisesRegex(Error, "outside state_dict", Worker, remembering(0))
        worker = Worker(remembering(20))
        worker.x[worker.ranges["steps"]] = 20
        with self.assertRaisesRegex(Error, "outside state_dict"):
            for _ in range(32):
                worker.gradient()

    def test_a_guarded_side_effect_happens_once_per_batch(self):
        for check in ("auto", "all", "sample"):
            guards = []
            worker = Worker(after(lambda m, x, seen=guards: seen.append(skewbench.is_replica)), check=check)
            guards.clear()
            for _ in range(40):
                worker.gradient()
            worker.runner.check()
            self.assertEqual(guards.count(False), 40, check)
            self.assertIn(True, guards)

    def test_the_default_finds_state_that_matters_in_rare_batches(self):
        def counter(m, x):
            m.calls += 1
            return 1 + (m.calls % 100 == 0)

        def rare_branch(m, x):
            earlier, m.last = m.last, x.mean() + 2
            return earlier if len(x) == 8 and m.is_due else None

        worker = Worker(after(counter, calls=0))
        with self.assertRaisesRegex(Error, "outside state_dict"):
            for _ in range(100):
                worker.gradient()

        model = after(rare_branch, last=None, is_due=False)
        worker = Worker(model)
        worker.runner.check()
        model.is_due = True
        self.assertRaisesRegex(Error, "outside state_dict", worker.gradient)

    def test_a_schedule_that_evaluation_would_miss_is_rejected_at_its_first_change(self):
        def halve_late(m, x):
            if m.training:
                m.steps += 1
                m.heat = 0.5 ** (m.steps // 10)
            return m.heat

        worker = Worker(after(halve_late, steps=torch.tensor(0), heat=1.0), check="all")
        worker.gradient()
        worker.x[worker.ranges["steps"]] = 9
        self.assertRaisesRegex(Error, "outside state_dict", worker.gradient)


class UnsetBufferTest(TaskTest):
    def test_quantisation_aware_training(self):
        warnings.simplefilter("ignore")
        try:
            from torch.ao import quantization
        except ImportError:
            self.skipTest("this PyTorch has no torch.ao")
        for kind in (quantization.FakeQuantize, quantization.FusedMovingAvgObsFakeQuantize):
            # A symmetric range would put the largest weight on its edge, where rounding decides about the gradient.
            per_channel = kind.with_args(
                observer=quantization.MovingAveragePerChannelMinMaxObserver, qscheme=torch.per_channel_affine
            )
            model = nn.Sequential(quantization.QuantStub(), nn.Linear(6, 3), quantization.DeQuantStub())
            model.qconfig = quantization.QConfig(activation=kind, weight=per_channel)
            names = self.assert_trains_like_pytorch(quantization.prepare_qat(model))
            self.assertIn("1.weight_fake_quant.activation_post_process.min_val", names)

    def test_buffers_that_start_missing_empty_or_not_finite(self):
        def track(m, x):
            if m.training:
                is_unset = m.top is None or not m.top.numel() or not m.top.isfinite().all()
                m.top = x.amax(0) if is_unset else torch.maximum(m.top, x.amax(0))
            return m.top if m.top is not None and m.top.numel() else 1

        for start in (None, torch.empty(0), torch.full((6,), -torch.inf), torch.tensor(torch.nan)):
            model = after(track)
            model.register_buffer("top", start)
            self.assertIn("top", self.assert_trains_like_pytorch(model))


class ModeTest(TaskTest):
    def modes_in_training(self, model):
        """Returns the mode of each child in a training batch that follows an evaluation, and the notes."""
        modes = {}
        for layer in model:
            layer.register_forward_pre_hook(lambda layer, _: modes.update({layer: layer.training}))
        worker = Worker(model)
        worker.evaluate()
        worker.gradient()
        return list(modes.values()), " ".join(worker.runner.notes)

    def test_a_part_in_eval_mode_stays_so(self):
        model = nn.Sequential(nn.Sequential(nn.BatchNorm1d(6)).eval(), nn.Linear(6, 3))
        self.assertEqual(len(self.assert_trains_like_pytorch(copy.deepcopy(model))), 4)
        modes, notes = self.modes_in_training(model)
        self.assertEqual(modes, [False, True])
        self.assertIn("leaves 0 in eval mode", notes)

    def test_a_model_wholly_in_eval_mode_trains_all_but_its_frozen_parts(self):
        model = nn.Sequential(nn.BatchNorm1d(6).requires_grad_(False), nn.Dropout(), nn.Linear(6, 3))
        modes, notes = self.modes_in_training(model.eval())
        self.assertEqual(modes, [False, True, True])
        self.assertIn("the whole model is in eval mode", notes)


class DroppedInputTest(TaskTest):
    def test_a_note_names_each_dropped_column(self):
        class Named(nn.Linear):
            def forward(self, x, mask=None):
                return super().forward(x)

        class Swallows(nn.Linear):
            def forward(self, x, **others):
                return super().forward(x * others["scale"][:, None])

        def rows(**more):
            return [{"x": x, "label": y, **more} for x, y in VECTORS]

        def collate(samples):
            return {"x": torch.stack([each["x"] for each in samples]), "labels": Y[: len(samples)]}

        for model, data, options, names in (
            (Named, rows(padding=1, text="a"), {}, ["'padding', 'text'"]),
            (Named, rows(mask=1), {}, ["'mask'"]),
            (Named, [(x, 1, y) for x, y in VECTORS], {}, ["'sample[1]'"]),
            (Swallows, rows(scale=2, padding=1), {}, ["'padding'"]),
            (Named, rows(padding=1), {"collate": collate}, ["'padding'"]),
            (Named, rows(site=1), {"labels": "site"}, []),
            (Named, VECTORS, {}, []),
        ):
            notes = Worker(model(6, 3), data, **options).runner.notes
            self.assertEqual(re.findall("dropped input (.*?):", " ".join(notes)), names)

    def test_a_column_of_some_samples_is_rejected(self):
        data = [{"x": x, "label": y, **({"mask": 1} if i else {})} for i, (x, y) in enumerate(VECTORS)]
        self.assertRaisesRegex(Error, "only some samples .* sample\\['mask'\\]", Worker, Module(), data)
