"""Converts health checks for the engine, and reads the engine's health states."""

from collections.abc import Mapping
from datetime import datetime
from enum import Enum
from typing import Any

from core.clock import SECOND
from core.model import HealthCheck
from core.model.container import HEALTH_RETRIES
from worker.executor.containers import unhealthy_error

_START_INTERVAL_API = (1, 44)


class Health(Enum):
    """The health of a container. A container without a health check is HEALTHY while it runs."""

    STARTING = "starting"
    HEALTHY = "healthy"
    UNHEALTHY = "unhealthy"


def health_config(check: HealthCheck | None, api_version: tuple[int, int]) -> dict[str, Any] | None:
    """Return the engine's Healthcheck. On an old engine, `EarlyChecks` provides the start interval."""
    if check is None:
        return None
    config: dict[str, Any] = {
        "Test": list(check.test),
        "Interval": check.interval,
        "Timeout": check.timeout,
        "StartPeriod": check.start_period,
        "StartInterval": check.start_interval if api_version >= _START_INTERVAL_API else 0,
        "Retries": check.retries,
    }
    return {key: value for key, value in config.items() if value}


def start_config(check: HealthCheck, api_version: tuple[int, int]) -> dict[str, int]:
    """Return the start period and start interval of an effective check, as far as the engine supports them."""
    if api_version < _START_INTERVAL_API:
        return {"StartPeriod": check.start_period}
    return {"StartPeriod": check.start_period, "StartInterval": check.start_interval}


def health_of_status(status: str) -> Health:
    """Return the health from a listed container's status, such as `Up 3 minutes (unhealthy)`."""
    for health in (Health.UNHEALTHY, Health.STARTING):
        if status.endswith((f"({health.value})", f"(health: {health.value})")):
            return health
    return Health.HEALTHY


def health_of_state(state: Mapping[str, Any], check: Mapping[str, Any] | None = None) -> Health:
    """Return the health from an inspected container's State and its Healthcheck.

    From a pause until the next successful check, the engine calls a container unhealthy. Such a container counts as
    STARTING, unless enough checks have failed.
    """
    found = state.get("Health") or {}
    status = found.get("Status", "none")
    health = Health.HEALTHY if status == "none" else parse_health(status)
    if health is Health.UNHEALTHY and found["FailingStreak"] < ((check or {}).get("Retries") or HEALTH_RETRIES):
        return Health.STARTING
    return health


def is_in_start_period(details: Mapping[str, Any], now: float) -> bool:
    """Return whether failed checks of the inspected container do not count yet. `now` is in seconds since the epoch."""
    state = details["State"]
    if (state.get("Health") or {}).get("Status") != Health.STARTING.value:
        return False
    period: int = details["Config"]["Healthcheck"].get("StartPeriod", 0)
    return now < datetime.fromisoformat(state["StartedAt"]).timestamp() + period / SECOND


def is_check_overdue(details: Mapping[str, Any], interval: int, now: float) -> bool:
    """Return whether the engine has not checked the inspected container for an `interval` (ns) before `now` (s).

    The engine begins the interval anew after each pause, so more frequent pauses keep the check from running.
    """
    state = details["State"]
    log = (state.get("Health") or {}).get("Log") or ()
    last = log[-1]["End"] if log else state["StartedAt"]
    return now > datetime.fromisoformat(last).timestamp() + interval / SECOND


def parse_health(name: str) -> Health:
    """Return the health with this name, or STARTING for any other name.

    For example, the engine sends `running` when a health check begins.
    """
    return next((health for health in Health if health.value == name), Health.STARTING)


def decisive_check(state: Mapping[str, Any], check: Mapping[str, Any]) -> Mapping[str, Any] | None:
    """Return the log entry of the last check, or for an ended container, of the check that made it unhealthy.

    Return None if there is no such check. The checks of a container that is being stopped fail for this reason alone.
    """
    health = state.get("Health") or {}
    log: list[Mapping[str, Any]] = health.get("Log") or []
    later = 0 if state["Running"] else health.get("FailingStreak", 0) - (check.get("Retries") or HEALTH_RETRIES)
    return log[max(0, len(log) - 1 - later)] if log and later >= 0 else None


def why_unhealthy(state: Mapping[str, Any]) -> str:
    """Return an error message with the result of the last check."""
    log = (state.get("Health") or {}).get("Log") or []
    return unhealthy_error(log[-1]["ExitCode"], log[-1].get("Output", "")) if log else "unhealthy container"
