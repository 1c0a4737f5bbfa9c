"""Decides when a container's health check runs, and what its results mean. The rules are the Docker Engine's."""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, NamedTuple

from core.clock import SECOND
from core.model import HealthCheck

NOT_RUN = -1
"""The exit code of a check that has timed out or could not be started."""
LONGEST_OUTPUT = 4096
_INTERVAL = _TIMEOUT = 30 * SECOND
_START_INTERVAL = 5 * SECOND
_RETRIES = 3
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


def effective_check(
    own: HealthCheck | None, image_config: Mapping[str, Any], start_period: int = 0
) -> HealthCheck | None:
    """Return the check with each value from the task, else from the image, else the default. None if there is none.

    If the task has no start period, it is at least `start_period` (ns).
    """
    own, image = own or HealthCheck(), image_config.get("Healthcheck") or {}
    test = tuple(own.test or image.get("Test") or ())
    if test[:1] not in (("CMD",), ("CMD-SHELL",)):
        return None
    interval = own.interval or image.get("Interval") or _INTERVAL
    return HealthCheck(
        test=test,
        interval=interval,
        timeout=own.timeout or image.get("Timeout") or _TIMEOUT,
        start_period=own.start_period or max(image.get("StartPeriod") or 0, start_period),
        start_interval=own.start_interval or image.get("StartInterval") or min(interval, _START_INTERVAL),
        retries=own.retries or image.get("Retries") or _RETRIES,
    )


def command_of(check: HealthCheck, image_config: Mapping[str, Any]) -> tuple[str, ...]:
    shell = image_config.get("Shell") or ("/bin/sh", "-c")
    return (*shell, *check.test[1:]) if check.test[0] == "CMD-SHELL" else check.test[1:]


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
