"""The labels `pyswarm.cron` and `pyswarm.cron.*`, which run a job on a schedule."""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from enum import StrEnum
from typing import TYPE_CHECKING

from core.clock import SECOND
from core.errors import InvalidArgument
from core.settings.label_families import InvalidLabel, Parsers, read_family
from core.units import parse_duration
from core.words import shortened

if TYPE_CHECKING:
    from core.model import Service
    from core.settings.cron_times import Schedule

CRON = "pyswarm.cron"
TIMEZONE = f"{CRON}.timezone"
OVERLAP = f"{CRON}.overlap"
DEADLINE = f"{CRON}.deadline"
TIMEOUT = f"{CRON}.timeout"
PAUSED = f"{CRON}.paused"
SWARM_CRONJOB = "swarm.cronjob."
"""The prefix of the labels of swarm-cronjob, a tool that starts services itself."""
DEFAULT_DEADLINE = 3600 * SECOND
MAX_COUNTED = 100
"""Missed times are counted up to this number."""
OVERDUE = 60 * SECOND
"""A job is overdue if its next time has passed by this much (ns)."""


class Overlap(StrEnum):
    """The policy for a scheduled time at which the previous run has not ended."""

    SKIP = "skip"
    REPLACE = "replace"


@dataclass(frozen=True, slots=True)
class Cron:
    expression: str
    timezone: str
    schedule: "Schedule"
    overlap: Overlap
    deadline: int
    """How late (ns) a run may start."""
    timeout: int | None
    """How long (ns) a run may take."""
    is_paused: bool


def cron_of(labels: Mapping[str, str]) -> Cron | None:
    """Return the settings in a service's labels, or None if it has none. Raise InvalidLabel."""
    values = read_family(labels, CRON, _PARSERS)
    if not values:
        return None
    if CRON not in values:
        raise InvalidLabel(next(iter(values)), "it needs a schedule", f"{CRON}='30 2 * * *'")
    timezone = values.get(TIMEZONE, "UTC")
    try:
        schedule = schedule_of(values[CRON], timezone)
    except InvalidArgument as error:
        raise InvalidLabel(CRON, error.message) from None
    return Cron(
        expression=values[CRON],
        timezone=timezone,
        schedule=schedule,
        overlap=values.get(OVERLAP, Overlap.SKIP),
        deadline=values.get(DEADLINE, DEFAULT_DEADLINE),
        timeout=values.get(TIMEOUT),
        is_paused=values.get(PAUSED, False),
    )


def valid_cron(labels: Mapping[str, str]) -> Cron | None:
    """Return the settings, or None if they are absent or wrong. Earlier versions stored any label."""
    with suppress(InvalidArgument):
        return cron_of(labels)
    return None


def is_overdue(service: "Service", now: int) -> bool:
    """Return whether the service is a cron job whose next time has passed without a decision of the leader."""
    return service.cron is not None and 0 < service.cron.next_at < now - OVERDUE


def schedule_of(expression: str, timezone: str) -> "Schedule":
    """Return the schedule of a cron expression in a time zone. Raise InvalidArgument."""
    from core.settings.cron_times import (
        parse_schedule,
        parse_zone,  # most commands need neither cronsim nor zoneinfo
    )

    return parse_schedule(expression, parse_zone(timezone))


def time_in_zone(time: int, timezone: str) -> str:
    """Return a time (ns) like `2027-01-15 02:30:00 CET`. Raise InvalidArgument for an unknown zone."""
    zone = UTC if timezone == "UTC" else schedule_of("@daily", timezone).zone
    return f"{datetime.fromtimestamp(time // SECOND, zone):%Y-%m-%d %H:%M:%S %Z}"


def _timezone(text: str) -> str:
    schedule_of("@daily", text)
    return text


def _overlap(text: str) -> Overlap:
    with suppress(ValueError):
        return Overlap(text.lower())
    raise InvalidArgument(f"invalid value {shortened(text, 80)!r}: use skip or replace; runs never overlap")


def _duration(text: str) -> int:
    with suppress(InvalidArgument, ValueError):  # int() refuses thousands of digits
        if (duration := parse_duration(text)) >= SECOND:
            return duration
    raise InvalidArgument(
        f"invalid duration {shortened(text, 80)!r}: give at least 1s, in s, m or h, such as 90m or 48h"
    )


def _boolean(text: str) -> bool:
    if text.lower() not in ("true", "false"):
        raise InvalidArgument(f"invalid value {shortened(text, 80)!r}: use true or false")
    return text.lower() == "true"


_PARSERS: Parsers = {
    CRON: lambda text: " ".join(text.split()),
    TIMEZONE: _timezone,
    OVERLAP: _overlap,
    DEADLINE: _duration,
    TIMEOUT: _duration,
    PAUSED: _boolean,
}
