"""Decides when a service of a new stack has crashed for long enough.

Many programs exit until their database is up, and files often lack `depends_on`. So crashes prove nothing while any
other service of the stack is still starting.
"""

from collections.abc import Iterator

from core.clock import SECOND
from core.known_software import EARLY_PORTS, is_store
from core.model import Release, Service, Task
from core.settings.service import settings_of
from manager.diagnosis import Code, ServiceStatus, Severity, status_of
from manager.rules.releases import services_of
from manager.rules.tasks import is_dead
from manager.state.store import PENDING, View

_PATIENCE = 60 * SECOND


def has_only_crashed(view: View, release: Release, service: Service, status: ServiceStatus, now: int) -> bool:
    """Return whether all replicas of a first release's service still crash a minute after the rest became ready."""
    tasks = [slot.task for slot in status.slots]
    streaks = [task.failures for task in tasks if task.failures and not task.failures.rejections]
    if not streaks or len(streaks) < len(tasks):
        return False
    # A task is created when its predecessor fails. It may be the one that works, so only crashes count, not `now`.
    crashed_at = min(task.meta.created_at or now for task in tasks)
    if crashed_at < max(release.meta.created_at, *(streak.since for streak in streaks)) + _PATIENCE:
        return False
    others = (other for other in services_of(view, release.stack).values() if other.id != service.id)
    ready_at = max((time for other in others for time in _ready_times(view, other, now)), default=0)
    return crashed_at >= ready_at + _PATIENCE


def _ready_times(view: View, service: Service, now: int) -> Iterator[int]:
    """Yield when (ns) each task became ready or complete, and `now` for one that has not yet.

    Yield nothing for a service that cannot get there by waiting: it crashes too, or awaits another one.
    """
    status = status_of(view, service, now)
    has_errors = any(item.code is Code.FAILURES and item.severity is Severity.ERROR for item in status.findings)
    if has_errors or service.wait_reason or service.cron is not None:
        return
    is_one_shot = service.release is not None and service.release.is_one_shot
    for slot in status.slots:
        task = slot.task
        is_busy = not is_dead(task) and (is_one_shot or has_not_opened_its_port(task))
        is_ready = slot.is_done and not is_busy and task.meta.version != PENDING
        yield task.meta.updated_at if is_ready else now


def has_not_opened_its_port(task: Task) -> bool:
    """Return whether a server does not listen yet. Without a health check, its first task runs before it does."""
    readiness = task.status.readiness
    is_server = settings_of(task.spec).ready.ports or is_store(task.spec.container.image, ())
    return bool(is_server) and readiness is not None and EARLY_PORTS.issuperset(readiness.open_ports)
