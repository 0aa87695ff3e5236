"""Switches a user's modules between training and evaluation mode."""

from __future__ import annotations

from collections.abc import Iterator

from torch import nn

from skewbench.names import first_few


def named_layers(modules: dict[str, nn.Module]) -> list[tuple[str, nn.Module]]:
    """Returns the named_modules() of {name prefix: module}."""
    layers: list[tuple[str, nn.Module]] = []
    for prefix, module in modules.items():
        layers += module.named_modules(prefix=prefix)
    return layers


class Modes:
    """Switches modules, given as {name prefix: module}, between evaluation and training. They start in training.

    Layers that are in eval mode at the start stay so in training. If all of a model's are, as after from_pretrained(),
    only its frozen parts do.

    Attributes:
        notes: log messages that name these layers.
    """

    def __init__(self, modules: dict[str, nn.Module]) -> None:
        self._modules = list(modules.values())
        model = modules[""]
        layers = named_layers(modules)
        self._eval_layers = {name: layer for name, layer in layers if not getattr(layer, "training", True)}
        self.notes = []
        if not any(getattr(layer, "training", False) for layer in model.modules()):
            trainable = set(model.modules())
            for layer in _frozen_parts(model):
                trainable -= set(layer.modules())
            self._eval_layers = {name: layer for name, layer in self._eval_layers.items() if layer not in trainable}
            self.notes.append(
                "the whole model is in eval mode, so training calls train() on all but its frozen parts "
                "(to choose, call model.train() in task(), and then eval() on the parts that shall stay so)"
            )
        self._outermost = {
            name: layer
            for name, layer in self._eval_layers.items()
            if not name or name.rpartition(".")[0] not in self._eval_layers
        }
        if self._eval_layers and not self.notes:
            inner = set()
            for layer in self._eval_layers.values():
                inner |= set(layer.modules()) - {layer}
            names = [name or "the model" for name, layer in self._eval_layers.items() if layer not in inner]
            self.notes.append(
                f"training leaves {first_few(names)} in eval mode, without "
                "dropout or batch statistics (to train with them, call train() on that part in task())"
            )
        self._others = [layer for name, layer in layers if name not in self._eval_layers]
        self._is_training = False
        self.set(True)

    def set(self, is_training: bool) -> None:
        """Calls train() or eval(), unless the modules are in that mode."""
        if is_training == self._is_training:
            return
        self._is_training = is_training
        for module in self._modules:
            if is_training:
                module.train()
            else:
                module.eval()
        if is_training and self._eval_layers:
            training = [layer for layer in self._others if layer.training]  # train() may be overridden
            for layer in self._outermost.values():
                layer.eval()
            for layer in training:
                if not layer.training:  # it lies within a layer in eval mode
                    layer.train()
            for layer in self._eval_layers.values():
                layer.training = False


def _frozen_parts(model: nn.Module) -> Iterator[nn.Module]:
    for layer in model.modules():
        are_trainable = [parameter.requires_grad for parameter in layer.parameters()]
        if are_trainable and not any(are_trainable):
            yield layer
