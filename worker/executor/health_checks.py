"""The settings of a container's health check, for both executors. The defaults are the Docker Engine's."""

import asyncio
import math
import time
from collections.abc import AsyncIterator, Callable, Mapping
from typing import Any, NamedTuple

from core.clock import SECOND
from core.known_software import is_store
from core.model import HealthCheck, TaskSpec
from core.model.container import HEALTH_INTERVAL, HEALTH_RETRIES
from core.settings.service import settings_of
from worker.listeners import is_open_to_clients

EARLY_INTERVAL = SECOND
"""With the label of the start period, the longest time (ns) between checks until the task has been healthy."""
_TIMEOUT = 30 * SECOND
_START_INTERVAL = 5 * SECOND


class EarlyPlan(NamedTuple):
    """When a check also runs between its intervals, until it has passed. Times (ns) count from the start."""

    begin: int = 0
    end: float = math.inf
    interval: int = EARLY_INTERVAL
    needs_port: bool = False
    image: str = ""

    async def turns(self, pid: int, is_decided: Callable[[], bool], age: int = 0) -> AsyncIterator[None]:
        """Yield whenever a check is due. `pid` is a process of the container, which has run for `age`."""
        started_at = time.monotonic_ns() - age
        await asyncio.sleep((self.begin - age) / SECOND)
        while time.monotonic_ns() - started_at < self.end:
            await asyncio.sleep(self.interval / SECOND)
            if is_decided():
                return
            if not self.needs_port or await asyncio.to_thread(is_open_to_clients, pid, self.image):
                yield


def effective_check(spec: TaskSpec, image_config: Mapping[str, Any]) -> HealthCheck | None:
    """Return the check with each value from the task, else from the image, else the default. None if there is none.

    The start period in the service's label is the shortest one, unless the task states its own.
    """
    own, image = spec.container.health_check or HealthCheck(), image_config.get("Healthcheck") or {}
    test = tuple(own.test or image.get("Test") or ())
    if test[:1] not in (("CMD",), ("CMD-SHELL",)):
        return None
    interval = own.interval or image.get("Interval") or HEALTH_INTERVAL
    start_period = settings_of(spec).ready.start_period
    start_interval = _START_INTERVAL
    if start_period:
        start_interval = interval if _may_set_up_data(spec, image_config) else EARLY_INTERVAL
    return HealthCheck(
        test=test,
        interval=interval,
        timeout=own.timeout or image.get("Timeout") or _TIMEOUT,
        start_period=own.start_period or max(image.get("StartPeriod") or 0, start_period),
        start_interval=own.start_interval or image.get("StartInterval") or min(interval, start_interval),
        retries=own.retries or image.get("Retries") or HEALTH_RETRIES,
    )


def command_of(check: HealthCheck, image_config: Mapping[str, Any]) -> tuple[str, ...]:
    shell = image_config.get("Shell") or ("/bin/sh", "-c")
    return (*shell, *check.test[1:]) if check.test[0] == "CMD-SHELL" else check.test[1:]


def early_plan(
    spec: TaskSpec, image_config: Mapping[str, Any], check: HealthCheck, has_start_interval: bool
) -> EarlyPlan | None:
    """Return None if the effective `check` needs no further runs. Old engines have no start interval."""
    if (spec.container.health_check or HealthCheck()).start_interval:
        return None if has_start_interval else EarlyPlan(end=check.start_period, interval=check.start_interval)
    if not settings_of(spec).ready.start_period or check.interval <= EARLY_INTERVAL:
        return None
    if _may_set_up_data(spec, image_config):
        return EarlyPlan(needs_port=True, image=spec.container.image)
    if check.start_interval > EARLY_INTERVAL:
        return None
    return EarlyPlan(begin=check.start_period if has_start_interval else 0)


def _may_set_up_data(spec: TaskSpec, image_config: Mapping[str, Any]) -> bool:
    """Return whether the task is a server with data. A check could disturb its setup, or pass on a temporary server."""
    exposed = (text.partition("/")[0] for text in image_config.get("ExposedPorts") or ())
    ports = {int(port) for port in exposed if port.isdecimal()} | (settings_of(spec).ready.ports or set())
    return is_store(spec.container.image, ports) or bool(ports and image_config.get("Volumes"))
