"""Runs a container's health checks. They pause while the daemon is stopped."""

import asyncio
import json
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import asdict

from core.clock import SECOND
from core.model import HealthCheck
from core.units import format_duration
from worker.executor.containers import TIMED_OUT
from worker.executor.health_checks import EarlyPlan, command_of, early_plan
from worker.executor.native import health
from worker.executor.native.container import NativeContainer
from worker.executor.native.health import CheckResult, Health, HealthStatus
from worker.executor.native.records import DAMAGED, write_json
from worker.task_errors import TaskError, TemporaryError

RunCheck = Callable[[NativeContainer, Sequence[str], float], Awaitable[tuple[int, bytes]]]
"""Returns the exit code and the output of a command. After the seconds, it kills it and raises TimeoutError."""


async def keep_checking(container: NativeContainer, check: HealthCheck, run: RunCheck) -> None:
    """Update the container's health until cancelled."""
    async with asyncio.TaskGroup() as group:
        if plan := early_plan(container.task.spec, container.record.image_config, check, has_start_interval=True):
            group.create_task(_check_early(container, check, plan, run))
        group.create_task(_check_regularly(container, check, run))


async def _check_early(container: NativeContainer, check: HealthCheck, plan: EarlyPlan, run: RunCheck) -> None:
    """Run further checks until the first success. Their failures do not count."""
    age = time.time_ns() - container.state.started_at
    pid = container.state.process.pid if container.state.process else 0
    async for _ in plan.turns(pid, lambda: container.health.status is not HealthStatus.STARTING, age):
        if container.is_paused:
            continue
        result = await _result(container, check, run)
        if result.exit_code == 0:
            _record(container, check, result)


async def _check_regularly(container: NativeContainer, check: HealthCheck, run: RunCheck) -> None:
    """Run the check at its intervals. A check that overlaps with a pause does not count."""
    started_at = container.state.started_at
    while True:
        await asyncio.sleep(health.delay(container.health, check, time.time_ns() - started_at) / SECOND)
        if container.is_paused:
            continue
        pause_count = container.pause_count
        result = await _result(container, check, run)
        if result.exit_code and (pause_count != container.pause_count or container.is_paused):
            continue
        _record(container, check, result)


def _record(container: NativeContainer, check: HealthCheck, result: CheckResult) -> None:
    before = container.health
    container.health = health.after(before, check, result, container.state.started_at)
    if container.health.status is not before.status:
        save(container)
        container.record_health(container.health.status is HealthStatus.HEALTHY)
        container.emit(f"health_status: {container.health.status}")


def save(container: NativeContainer) -> None:
    with suppress(OSError):  # a new daemon then only has to check again
        write_json(container.folder.health, asdict(container.health))


def restore(container: NativeContainer) -> None:
    """Continue with the health that an earlier daemon has saved."""
    with suppress(OSError, *DAMAGED):
        found = json.loads(container.folder.health.read_bytes())
        log = tuple(CheckResult(*result) for result in found["log"])
        container.health = Health(HealthStatus(found["status"]), found["failing_streak"], log)
    if container.health.status is not HealthStatus.STARTING:
        container.record_health(container.health.status is HealthStatus.HEALTHY)


async def _result(container: NativeContainer, check: HealthCheck, run: RunCheck) -> CheckResult:
    start = time.time_ns()
    try:
        code, data = await run(container, command_of(check, container.record.image_config), check.timeout / SECOND)
        output = data[: health.LONGEST_OUTPUT].decode(errors="replace")
    except TimeoutError:
        code, output = health.NOT_RUN, f"{TIMED_OUT} ({format_duration(check.timeout)})"
    except (TaskError, TemporaryError, OSError) as error:
        code, output = health.NOT_RUN, str(error)
    return CheckResult(start, time.time_ns(), code, output)
