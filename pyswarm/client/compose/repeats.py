"""Joins warnings that differ only in their place."""

import re
from collections.abc import Iterable, Iterator

from core.words import shortened
from pyswarm.client.compose.document import KeyWarning, Place

_IN_OBJECT = re.compile(r"(?:services|networks|volumes|secrets|configs)\.[^.]+\.?(.*)")
"""Matches the path of a key in a service or another object. The group is the part after the object's name."""


def once_each(warnings: Iterable[str]) -> Iterator[str]:
    """Yield the first of the warnings that say the same of the same key, with the places of the others."""
    groups: dict[object, tuple[str, list[Place]]] = {}
    for warning in warnings:
        shown = warning.rstrip()
        if isinstance(warning, KeyWarning) and (key := _IN_OBJECT.fullmatch(re.sub(r"\[[0-9]+\]", "", warning.path))):
            groups.setdefault((key[1], warning.text.rstrip()), (shown, []))[1].append(warning.place)
        else:
            groups.setdefault(shown, (shown, []))
    for shown, places in groups.values():
        others = [f"line {at.line}" if at.file == places[0].file else str(at) for at in dict.fromkeys(places)][1:]
        line, newline, rest = shown.partition("\n")
        yield f"{line} (also in {shortened(', '.join(others), 120)}){newline}{rest}" if others else shown
