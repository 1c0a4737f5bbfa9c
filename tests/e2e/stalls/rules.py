"""The rules for the shop under random faults. They judge what was recorded, and do no input or output."""

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from itertools import combinations
from typing import NamedTuple

from tests.e2e.stalls.faults import Fault
from tests.support.lab.engine_log import Container, clock
from tests.support.lab.visitor import Request

WEB = "shop_web"
WORKER = "shop_worker"
MIGRATION = "shop_migrate"
CRON_JOB = "shop_tidy"
DATABASE = "shop_db"
REPLICAS = {WEB: 2, WORKER: 1, DATABASE: 1}
_PAGE_TIMEOUT = 10.0
"""A visitor gives up on a page or an order after so many seconds. Reports take longer."""


class Violation(NamedTuple):
    rule: str
    fault: Fault | None
    """The fault that is the likely cause; None before the first one."""
    details: str

    def __str__(self) -> str:
        return f"VIOLATION: {self.rule}\n  {self.fault or 'before the first fault'}\n  {self.details}"


def last_fault(faults: Sequence[Fault], moment: float) -> Fault | None:
    """Return the last fault that began before `moment`."""
    return next((fault for fault in reversed(faults) if fault.began <= moment), None)


def stopped_containers(faults: Sequence[Fault], containers: Sequence[Container]) -> Iterator[Violation]:
    """Find the containers that ran before a fault and were stopped, but not by a deployment."""
    for container in containers:
        if container.stopped is None or _is_replaced(container, containers):
            continue
        earlier = [fault for fault in faults if fault.began <= container.stopped]
        retiring = (fault for fault in earlier if container.task_id in fault.retired_tasks)
        cause = next(retiring, last_fault(faults, container.stopped))
        if cause is None or container.started < cause.began:
            yield Violation("a container that ran before a fault was stopped", cause, str(container))


def repeated_migrations(faults: Sequence[Fault], containers: Sequence[Container]) -> Iterator[Violation]:
    """Find the migrations that ran at the same time, or twice for one version. The shop's migration never fails."""
    migrations = [container for container in containers if container.service == MIGRATION]
    for first, second in combinations(migrations, 2):
        details = f"{first}\n  {second}"
        if first.runs_at(second.started):
            yield Violation("two migrations ran at once", last_fault(faults, second.started), details)
        elif first.version == second.version:
            yield Violation("a migration ran again", last_fault(faults, second.started), details)


def failed_requests(faults: Sequence[Fault], requests: Sequence[Request]) -> Iterator[Violation]:
    """Find the failed requests that no network outage explains, with one violation for each fault."""
    by_fault: dict[int, list[Request]] = defaultdict(list)
    for request in requests:
        if _error(request) and not any(_is_in_outage(request, fault) for fault in faults):
            fault = last_fault(faults, request.ended)
            by_fault[fault.number if fault else 0].append(request)
    for failed in by_fault.values():
        counts = Counter(f"{request.path} at {request.address}: {_error(request)}" for request in failed)
        lines = [f"{len(failed)} requests that ended from {clock(failed[0].ended)} to {clock(failed[-1].ended)}"]
        lines += [f"{count} times {text}" for text, count in sorted(counts.items())]
        cause = last_fault(faults, failed[0].ended)
        yield Violation("requests failed without a network outage", cause, "\n  ".join(lines))


def _is_replaced(container: Container, containers: Sequence[Container]) -> bool:
    """Return whether a deployment had come far enough to stop the container."""
    newer = [other for other in containers if other.version > container.version]
    if container.service == WORKER:  # it is stop-first, and waits only for the migration
        migrations = [other for other in newer if other.service == MIGRATION and other.exit_code == 0]
        return any(migration.ended <= container.stopped for migration in migrations)
    if container.service == WEB:
        successors = [other for other in newer if other.service == WEB and other.runs_at(container.stopped)]
        return len(successors) >= REPLICAS[WEB]
    return False


def _is_in_outage(request: Request, fault: Fault) -> bool:
    return fault.outage is not None and request.began <= fault.recovered and fault.began <= request.ended


def _error(request: Request) -> str:
    is_late = not request.path.startswith("/report") and request.ended - request.began > _PAGE_TIMEOUT
    if request.error:
        return f"{request.error} {request.body}".strip()
    return "no response in time" if is_late else ""
