"""The labels `pyswarm.canary.*`, which make a service's updates canary or blue-green updates."""

import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from itertools import pairwise
from typing import TYPE_CHECKING, Any

from core.clock import SECOND
from core.errors import InvalidArgument
from core.units import parse_duration
from core.words import shortened

if TYPE_CHECKING:  # commands start faster without the model
    from core.model import Service

PREFIX = "pyswarm.canary."
MIN_REQUESTS = 100
"""The number of requests that new tasks must get in each step before they count as good."""


@dataclass(frozen=True, slots=True)
class Canary:
    steps: tuple[int, ...]
    """The percentages of the routes' requests that new tasks get, in ascending order."""
    interval: int = 60 * SECOND
    """The shortest duration of a step (ns)."""
    max_errors: float = 1.0
    """The percentage of the new tasks' requests that may fail."""
    is_manual: bool = False
    """Whether the last step lasts until `service promote`."""


def share_of(service: "Service") -> int:
    """Return the percentage of the routes' requests for the service's tasks that have `Task.is_canary`."""
    return service.canary.share if service.canary is not None else 0


def canary_of(labels: Mapping[str, str]) -> Canary | None:
    """Return the settings in a service's labels, or None if it has none. Raise InvalidArgument for wrong labels."""
    texts = {label.removeprefix(PREFIX): text for label, text in labels.items() if label.startswith(PREFIX)}
    values = {key: parse_setting(key, text) for key, text in texts.items()}
    if not values:
        return None
    if "steps" not in values:
        raise InvalidArgument("a canary needs steps: give the new tasks' shares in percent, such as 10,50")
    return Canary(is_manual=values.pop("promote", False), **values)


def parse_setting(key: str, text: str) -> Any:
    """Return the value of one setting. Raise InvalidArgument."""
    if key not in _PARSERS:
        raise InvalidArgument(f"unknown canary setting {_quoted(key)}: use {', '.join(KEYS)}")
    return _PARSERS[key](text.strip())


def valid_canary(labels: Mapping[str, str]) -> Canary | None:
    """Return the settings, or None if they are absent or wrong. Earlier versions stored any label."""
    with suppress(InvalidArgument):
        return canary_of(labels)
    return None


def _steps(text: str) -> tuple[int, ...]:
    matches = [re.fullmatch(r"\s*([0-9]{1,3})\s*%?\s*", part) for part in text.split(",")]
    steps = tuple(int(match[1]) for match in matches if match)
    if len(steps) < len(matches) or steps[-1] > 100 or any(one >= other for one, other in pairwise(steps)):
        raise InvalidArgument(
            f"invalid canary steps {_quoted(text)}: give whole percentages from 0 to 100 in ascending order, like 10,50"
        )
    return steps


def _interval(text: str) -> int:
    with suppress(InvalidArgument, ValueError):  # int() refuses thousands of digits
        if (interval := parse_duration(text)) >= SECOND:
            return interval
    raise InvalidArgument(f"invalid canary interval {_quoted(text)}: give a duration of at least 1s, such as 30s or 2m")


def _max_errors(text: str) -> float:
    # Without the sign, 0.01 could mean 1% or 0.01%.
    match = re.fullmatch(r"([0-9]{1,3}(?:\.[0-9]{1,6})?) ?%|0", text)
    if match is None or float(match[1] or 0) > 100:
        raise InvalidArgument(
            f"invalid canary max_errors {_quoted(text)}: give a percentage with its sign, such as 1% or 0.5%"
        )
    return float(match[1] or 0)


def _is_manual(text: str) -> bool:
    if text not in ("auto", "manual"):
        raise InvalidArgument(f"invalid canary promote {_quoted(text)}: use auto or manual")
    return text == "manual"


def _quoted(text: str) -> str:
    return repr(shortened(text, 80))


_PARSERS: Mapping[str, Callable[[str], object]] = {
    "steps": _steps,
    "interval": _interval,
    "max_errors": _max_errors,
    "promote": _is_manual,
}
KEYS = tuple(_PARSERS)
