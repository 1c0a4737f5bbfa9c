"""The labels `pyswarm.canary.*`, which make a service's updates canary or blue-green updates."""

import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from itertools import pairwise

from core.clock import SECOND
from core.errors import InvalidArgument
from core.model import Service
from core.units import parse_duration

PREFIX = "pyswarm.canary."
KEYS = ("steps", "interval", "max_errors", "promote")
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


def share_of(service: Service) -> int:
    """Return the percentage of the routes' requests for the service's tasks that have `Task.is_canary`."""
    return service.canary.share if service.canary is not None else 0


def canary_of(labels: Mapping[str, str]) -> Canary | None:
    """Return the settings in a service's labels, or None if it has none. Raise InvalidArgument for wrong labels."""
    values = {key.removeprefix(PREFIX): value.strip() for key, value in labels.items() if key.startswith(PREFIX)}
    if not values:
        return None
    if unknown := sorted(values.keys() - KEYS):
        raise InvalidArgument(f"unknown canary setting {unknown[0]!r}: use {', '.join(KEYS)}")
    if "steps" not in values:
        raise InvalidArgument("a canary needs steps: give the new tasks' shares in percent, such as 10,50")
    if values.get("promote", "auto") not in ("auto", "manual"):
        raise InvalidArgument(f"invalid canary promote {values['promote']!r}: use auto or manual")
    return Canary(
        _steps(values["steps"]),
        _interval(values.get("interval", "1m")),
        _max_errors(values.get("max_errors", "1%")),
        values.get("promote") == "manual",
    )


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
            f"invalid canary steps {text!r}: give whole percentages from 0 to 100 in ascending order, such as 10,50"
        )
    return steps


def _interval(text: str) -> int:
    with suppress(InvalidArgument):
        if (interval := parse_duration(text)) >= SECOND:
            return interval
    raise InvalidArgument(f"invalid canary interval {text!r}: give a duration of at least 1s, such as 30s or 2m")


def _max_errors(text: str) -> float:
    # Without the sign, 0.01 could mean 1% or 0.01%.
    match = re.fullmatch(r"([0-9]{1,3}(?:\.[0-9]{1,6})?) ?%|0", text)
    if match is None or float(match[1] or 0) > 100:
        raise InvalidArgument(
            f"invalid canary max_errors {text!r}: give a percentage with its sign, such as 1% or 0.5%"
        )
    return float(match[1] or 0)
