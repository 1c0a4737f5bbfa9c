"""The labels `pyswarm.canary.*`, which make a service's updates canary or blue-green updates."""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from itertools import pairwise

from core.errors import InvalidArgument
from core.settings.label_families import Family, duration, invalid, quoted, setting
lazy from core.model import Service

PREFIX = "pyswarm.canary."
MIN_REQUESTS = 100
"""The number of requests that new tasks must get in each step before they count as good."""
MAX_CANARY_REPLICAS = 250
"""A promotion changes all tasks in one log entry."""


def _steps(text: str) -> tuple[int, ...]:
    matches = [re.fullmatch(r"\s*([0-9]{1,3})\s*%?\s*", part) for part in text.split(",")]
    steps = tuple(int(match[1]) for match in matches if match)
    if len(steps) < len(matches) or steps[-1] > 100 or any(one >= other for one, other in pairwise(steps)):
        raise invalid("canary steps", text, "give whole percentages from 0 to 100 in ascending order, like 10,50")
    return steps


def _interval(text: str) -> int:
    return duration("give a duration of at least 1s, such as 30s or 2m", text, "canary interval")


def _max_errors(text: str) -> float:
    # Without the sign, 0.01 could mean 1% or 0.01%.
    match = re.fullmatch(r"([0-9]{1,3}(?:\.[0-9]{1,6})?) ?%|0", text)
    if match is None or float(match[1] or 0) > 100:
        raise invalid("canary max_errors", text, "give a percentage with its sign, such as 1% or 0.5%")
    return float(match[1] or 0)


def _is_manual(text: str) -> bool:
    if text not in ("auto", "manual"):
        raise invalid("canary promote", text, "use auto or manual")
    return text == "manual"


@dataclass(frozen=True, slots=True)
class Canary:
    """Shares are percentages, and durations are nanoseconds."""

    # fmt: off
    steps: tuple[int, ...] = setting(f"{PREFIX}steps", _steps, "percentages",
        "Give new tasks these shares of the routes' requests, like 10,50; 0,100 is blue-green.",
        is_list=True)
    interval: int = setting(f"{PREFIX}interval", _interval, "duration",
        "Shortest duration of a canary's step.", default="1m")
    max_errors: float = setting(f"{PREFIX}max_errors", _max_errors, "percentage",
        "Share of a canary's requests that may fail.", default="1%")
    is_manual: bool = setting(f"{PREFIX}promote", _is_manual, "auto|manual",
        "With manual, a canary's last step lasts until `service promote`.", default="auto", key="promote")
    # fmt: on


class _CanaryFamily(Family[Canary]):
    """Reads canary labels with a case-sensitive prefix. Errors name the setting in place of the label."""

    def labels_in(self, labels: Mapping[str, str]) -> dict[str, str]:
        return {label: text for label, text in labels.items() if label.startswith(PREFIX)}

    def _unknown(self, label: str) -> InvalidArgument:
        key = quoted(label.removeprefix(PREFIX))
        return InvalidArgument(f"unknown canary setting {key}: use {', '.join(self.settings)}")

    def _error(self, label: str, problem: str, example: str = "") -> InvalidArgument:
        return InvalidArgument(problem)


FAMILY: Family[Canary] = _CanaryFamily(
    "canary",
    PREFIX,
    Canary,
    missing=("a canary needs steps: give the new tasks' shares in percent, such as 10,50", ""),
    examples=("", "{steps: [10, 50], interval: 2m, max_errors: 1%}"),
    removal="Remove the canary settings, so that updates are rolling updates.",
)
valid_canary = FAMILY.valid


def share_of(service: Service) -> int:
    """Return the percentage of the routes' requests for the service's tasks that have `Task.is_on_trial`."""
    return service.trial.share if service.trial is not None else 0
