"""Recognises `m = w.state("m"); m = 0.9 * m + g`, which silently leaves an algorithm without its momentum."""

from __future__ import annotations

import ast
import functools
import linecache
import types
import warnings


@functools.cache
def lost_update(code: types.CodeType, state: str) -> str:
    """Returns the statement of a function that updates a copy of the state, if nothing can write the state. Else ""."""
    try:
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")
            tree = ast.parse("".join(linecache.getlines(code.co_filename)))
    except SyntaxError:  # a cell with magic commands
        return ""
    is_named_once = sum(isinstance(node, ast.Constant) and node.value == state for node in ast.walk(tree)) == 1
    for function in ast.walk(tree):
        if is_named_once and isinstance(function, ast.FunctionDef) and function.name == code.co_name:
            for variable, value in _assignments(function):
                if ast.unparse(value).partition(".")[2].startswith((f"state({state!r})", f"state({state!r},")):
                    return _rebinding(function, variable)
    return ""


def _assignments(function: ast.FunctionDef) -> list[tuple[str, ast.expr]]:
    pairs: list[tuple[ast.expr, ast.expr]] = []
    for node in ast.walk(function):
        if isinstance(node, ast.Assign) and len(node.targets) == 1:
            target, value = node.targets[0], node.value
            if isinstance(target, ast.Tuple) and isinstance(value, ast.Tuple):
                pairs += zip(target.elts, value.elts)
            pairs.append((target, value))
    return [(target.id, value) for target, value in pairs if isinstance(target, ast.Name)]


def _rebinding(function: ast.FunctionDef, variable: str) -> str:
    """Returns the variable's first use if that is `variable = ARITHMETIC`, and no in-place operation follows."""
    reads = []
    for node in ast.walk(function):
        if isinstance(node, ast.Name) and node.id == variable and isinstance(node.ctx, ast.Load):
            reads.append(node)
        is_method = isinstance(node, ast.Attribute) and (node.attr.endswith("_") or node.attr == "data")
        is_store = isinstance(node, ast.Subscript) and isinstance(node.ctx, ast.Store)
        written = getattr(node, "value" if is_method or is_store else "target", None)
        if getattr(written, "id", None) == variable:
            return ""
    first = min(reads, key=lambda node: (node.lineno, node.col_offset), default=None)
    for name, value in _assignments(function):
        if name == variable and isinstance(value, ast.BinOp) and any(node is first for node in ast.walk(value)):
            return f"{variable} = {ast.unparse(value)}"
    return ""
