"""Finds the mistakes in a command line that click would accept, or pass on to a program."""

from __future__ import annotations

import difflib
import re
from collections.abc import Callable, Sequence

import click

OPTION = re.compile(r"--[A-Za-z][\w-]*(=|$)")
MIN_SIMILARITY = 0.8  # of a misspelt option, without its dashes


def find_mistake(
    command: click.Command, words: Sequence[str], program_options: Callable[[], dict[str, bool]] = dict
) -> str:
    """Returns a message if an option lacks its value, has two, or misspells one of the command's own.

    `program_options` says which options a program gets, and whether each takes a value. It is slow, and rarely called.
    """
    own = {name: option for option in command.params if isinstance(option, click.Option) for name in option.opts}
    words = words[: words.index("--")] if "--" in words else words
    given: dict[str, str] = {}
    for position, word in enumerate(words):
        if not OPTION.match(word):
            continue
        name, equals, value = word.partition("=")
        name = name.lower()
        option = own.get(name)
        if option and option.is_flag:
            continue
        values = [value] if equals else words[position + 1 : position + 1 + (option.nargs if option else 1)]
        other = "" if equals else next(filter(OPTION.match, values), "")
        if other and (option or program_options().get(name)):
            return f"{name} needs a value, but is followed by the option {other}."
        if not option:
            if _nearest(name, list(own)) and (known := program_options()):
                meant = _nearest(name, [*own, *known])
                if meant in own and name not in known:
                    return f"No such option: {name}. Did you mean {meant}?"
        elif values and not option.multiple and given.setdefault(name, " ".join(values)) != " ".join(values):
            return f"{name} is given twice: {given[name]}, {' '.join(values)}."
    return ""


def _nearest(name: str, known: list[str]) -> str:
    """Returns the most similar option, or else one that starts with `name`."""
    similar = difflib.get_close_matches(name[2:], [option[2:] for option in known], 1, MIN_SIMILARITY)
    return f"--{similar[0]}" if similar else next((option for option in known if option.startswith(f"{name}-")), "")
