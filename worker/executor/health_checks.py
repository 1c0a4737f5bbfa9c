"""The settings of a container's health check, for both executors. The defaults are the Docker Engine's."""

from collections.abc import Mapping
from typing import Any

from core.clock import SECOND
from core.model import HealthCheck, TaskSpec
from core.settings.service import settings_of

EARLY_INTERVAL = SECOND
"""With the label of the start period, the longest time (ns) between checks until the task has been healthy."""
_INTERVAL = _TIMEOUT = 30 * SECOND
_START_INTERVAL = 5 * SECOND
_RETRIES = 3


def effective_check(
    own: HealthCheck | None, image_config: Mapping[str, Any], start_period: int = 0
) -> HealthCheck | None:
    """Return the check with each value from the task, else from the image, else the default. None if there is none.

    `start_period` (ns) is that of the label. It is the shortest start period unless the task states one, and it
    shortens the default start interval.
    """
    own, image = own or HealthCheck(), image_config.get("Healthcheck") or {}
    test = tuple(own.test or image.get("Test") or ())
    if test[:1] not in (("CMD",), ("CMD-SHELL",)):
        return None
    interval = own.interval or image.get("Interval") or _INTERVAL
    start_interval = EARLY_INTERVAL if start_period else _START_INTERVAL
    return HealthCheck(
        test=test,
        interval=interval,
        timeout=own.timeout or image.get("Timeout") or _TIMEOUT,
        start_period=own.start_period or max(image.get("StartPeriod") or 0, start_period),
        start_interval=own.start_interval or image.get("StartInterval") or min(interval, start_interval),
        retries=own.retries or image.get("Retries") or _RETRIES,
    )


def command_of(check: HealthCheck, image_config: Mapping[str, Any]) -> tuple[str, ...]:
    shell = image_config.get("Shell") or ("/bin/sh", "-c")
    return (*shell, *check.test[1:]) if check.test[0] == "CMD-SHELL" else check.test[1:]


def has_early_checks(spec: TaskSpec, check: HealthCheck) -> bool:
    """Return whether the effective `check` also runs between its intervals, until the task has been healthy."""
    own = spec.container.health_check or HealthCheck()
    if own.start_interval or not settings_of(spec).ready.start_period:
        return False
    return check.start_interval <= EARLY_INTERVAL < check.interval
