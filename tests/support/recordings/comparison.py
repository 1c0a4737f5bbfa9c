"""Compares what a recorded version showed with what this version shows."""

from collections.abc import Iterator
from typing import Any, NamedTuple

from tests.support.recordings.nodes import Shown

MISSING = "(missing)"


class Difference(NamedTuple):
    place: str
    """The kind, and the keys down to the value, such as `service.Spec.Name`. It has no positions in lists."""
    key: str
    recorded: Any
    shown: Any


def differences(recorded: Shown, shown: Shown) -> Iterator[Difference]:
    """Yield each recorded value that `shown` lacks or has changed. It may have further objects and keys."""
    for key, item in recorded.items():
        yield from _compare(key.partition("/")[0], key, item, shown.get(key, MISSING))


def _compare(place: str, key: str, recorded: Any, shown: Any) -> Iterator[Difference]:
    if isinstance(recorded, dict) and isinstance(shown, dict):
        for name, value in recorded.items():
            yield from _compare(f"{place}.{name}", key, value, shown.get(name, MISSING))
    elif isinstance(recorded, list) and isinstance(shown, list) and len(recorded) == len(shown):
        for old, new in zip(recorded, shown, strict=True):
            yield from _compare(place, key, old, new)
    elif recorded != shown:
        yield Difference(place, key, recorded, shown)
