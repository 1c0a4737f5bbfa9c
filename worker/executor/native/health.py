"""Decides when a container's health check runs, and what its results mean. The rules are the Docker Engine's."""

from dataclasses import dataclass
from enum import StrEnum
from typing import NamedTuple

from core.model import HealthCheck

NOT_RUN = -1
"""The exit code of a check that has timed out or could not be started."""
LONGEST_OUTPUT = 4096
_LOG_ENTRIES = 5


class HealthStatus(StrEnum):
    STARTING = "starting"
    HEALTHY = "healthy"
    UNHEALTHY = "unhealthy"


class CheckResult(NamedTuple):
    start: int
    """Nanoseconds since the epoch."""
    end: int
    exit_code: int
    output: str


@dataclass(frozen=True, slots=True)
class Health:
    status: HealthStatus = HealthStatus.STARTING
    failing_streak: int = 0
    log: tuple[CheckResult, ...] = ()
    """The last results; the newest is the last."""


def is_in_start_period(health: Health, check: HealthCheck, age: int) -> bool:
    """Return whether failures do not count yet, `age` nanoseconds after the container's start."""
    return health.status is HealthStatus.STARTING and age < check.start_period


def delay(health: Health, check: HealthCheck, age: int) -> int:
    """Return the nanoseconds until the next check."""
    return check.start_interval if is_in_start_period(health, check, age) else check.interval


def after(health: Health, check: HealthCheck, result: CheckResult, started_at: int) -> Health:
    """Return the health after one more result."""
    log = (*health.log, result)[-_LOG_ENTRIES:]
    if result.exit_code == 0:
        return Health(HealthStatus.HEALTHY, 0, log)
    streak = health.failing_streak + (not is_in_start_period(health, check, result.start - started_at))
    return Health(HealthStatus.UNHEALTHY if streak >= check.retries else health.status, streak, log)
