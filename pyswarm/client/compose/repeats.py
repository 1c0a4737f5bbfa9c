"""Joins warnings that differ only in their place."""

import re
from collections.abc import Iterable, Iterator

_WARNING = re.compile(r"(?P<place>.+?:[0-9]+): (?:services|networks|volumes|secrets|configs)\.(?P<rest>\S+: .*)", re.S)


def once_each(warnings: Iterable[str]) -> Iterator[str]:
    """Yield the first of the warnings that say the same of the same key, with the places of the others."""
    groups: dict[object, tuple[str, dict[str, None]]] = {}
    for warning in map(str.rstrip, warnings):
        match = _WARNING.fullmatch(warning)
        path, _, text = match["rest"].partition(": ") if match else ("", "", warning)
        key = re.sub(r"\[[0-9]+\]", "", path).partition(".")[2]
        groups.setdefault((key, text), (warning, {}))[1][match["place"] if match else ""] = None
    for warning, (first, *others) in groups.values():
        file = first.rpartition(":")[0]
        places = ", ".join(place.replace(f"{file}:", "line ", 1) for place in others)
        line, newline, rest = warning.partition("\n")
        yield f"{line} (also in {places}){newline}{rest}" if others else warning
