"""The labels `pyswarm.cron` and `pyswarm.cron.*`, which run a job on a schedule."""

from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from enum import StrEnum
from functools import partial

from core.clock import SECOND
from core.errors import InvalidArgument
from core.settings.cron_times import Schedule, parse_schedule, parse_zone
from core.settings.label_families import Family, InvalidLabel, boolean, duration, invalid, setting
lazy from core.model import Service

CRON = "pyswarm.cron"
TIMEZONE, OVERLAP, TIMEOUT, PAUSED = f"{CRON}.timezone", f"{CRON}.overlap", f"{CRON}.timeout", f"{CRON}.paused"
SWARM_CRONJOB = "swarm.cronjob."
"""The prefix of the labels of swarm-cronjob, a tool that starts services itself."""
DEFAULT_DEADLINE = "1h"
MAX_COUNTED = 100
"""Missed times are counted up to this number."""
OVERDUE = 60 * SECOND
"""A job is overdue if its next time has passed by this much (ns)."""


class Overlap(StrEnum):
    """The policy for a scheduled time at which the previous run has not ended."""

    SKIP = "skip"
    REPLACE = "replace"


def _timezone(text: str) -> str:
    if text != "UTC":  # the default must not import cron_times
        schedule_of("@daily", text)
    return text


def _overlap(text: str) -> Overlap:
    with suppress(ValueError):
        return Overlap(text.lower())
    raise invalid("value", text, "use skip or replace; runs never overlap")


_duration = partial(duration, "give at least 1s, in s, m or h, such as 90m or 48h")


@dataclass(frozen=True, slots=True)
class Cron:
    """Durations are nanoseconds."""

    # fmt: off
    expression: str = setting(CRON, lambda text: " ".join(text.split()), "schedule",
        'Run the job on a schedule, like "30 2 * * *" or @daily.', key="schedule")
    timezone: str = setting(TIMEZONE, _timezone, "zone",
        "Time zone of the schedule, like Europe/Berlin.", default="UTC")
    overlap: Overlap = setting(OVERLAP, _overlap, "skip|replace",
        "What a scheduled time does while a run has not ended.", default="skip")
    deadline: int = setting(f"{CRON}.deadline", _duration, "duration",
        "How late a run may start.", default=DEFAULT_DEADLINE)
    timeout: int | None = setting(TIMEOUT, _duration, "duration",
        "Stop a run as failed after this time (default none).")
    is_paused: bool = setting(PAUSED, boolean, "", "Start no scheduled runs.", default="false", key="paused")
    # fmt: on

    def __post_init__(self) -> None:
        try:
            schedule_of(self.expression, self.timezone)
        except InvalidArgument as error:
            raise InvalidLabel(CRON, error.message) from None

    @property
    def schedule(self) -> Schedule:
        return schedule_of(self.expression, self.timezone)


FAMILY = Family(
    "cron",
    CRON,
    Cron,
    missing=("it needs a schedule", f"{CRON}='30 2 * * *'"),
    examples=('--cron "30 2 * * *"', '{schedule: "30 2 * * *", timezone: Europe/Berlin}'),
    removal="Remove the schedule. The job then runs once, now.",
)
valid_cron = FAMILY.valid


def is_overdue(service: Service, now: int) -> bool:
    """Return whether the service is a cron job whose next time has passed without a decision of the leader."""
    return service.cron is not None and 0 < service.cron.next_at < now - OVERDUE


def schedule_of(expression: str, timezone: str) -> Schedule:
    """Return the schedule of a cron expression in a time zone. Raise InvalidArgument."""
    # Most commands need neither cronsim nor zoneinfo.
    return parse_schedule(expression, parse_zone(timezone))


def time_in_zone(time: int, timezone: str) -> str:
    """Return a time (ns) like `2027-01-15 02:30:00 CET`. Raise InvalidArgument for an unknown zone."""
    zone = UTC if timezone == "UTC" else schedule_of("@daily", timezone).zone
    return f"{datetime.fromtimestamp(time // SECOND, zone):%Y-%m-%d %H:%M:%S %Z}"
