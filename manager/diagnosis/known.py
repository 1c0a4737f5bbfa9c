"""A cache of the statuses of services, and of the findings about other objects."""

from core.clock import SECOND
from core.model import Service, Task
from manager.diagnosis.cluster import of_objects
from manager.diagnosis.status import ServiceStatus, status_of
from manager.finding import Finding, Severity
from manager.rules.sidecars import is_sidecar
from manager.state.store import Commit, Store

_SHORT, _LONG = SECOND, 10 * SECOND
"""Findings also depend on the time and on the tasks of other services, so entries expire (ns). Only the status of a
service that has nothing but notes is kept for the longer time."""


class KnownFindings:
    """A change of a task invalidates the statuses of its service and main service. Other changes invalidate all."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._statuses: dict[str, tuple[range, ServiceStatus]] = {}
        """Each status with the times at which it is valid, by the service's id."""
        self._of_objects: tuple[range, list[Finding]] = range(0), []
        store.watch(self._invalidate)

    def status(self, service: Service, now: int) -> ServiceStatus:
        """`service` must be the stored one."""
        if (known := self._statuses.get(service.id)) is not None and now in known[0]:
            return known[1]
        status = status_of(self._store, service, now)
        is_quiet = all(item.severity is Severity.NOTE for item in status.findings)
        if not is_sidecar(service):  # its counts also depend on the tasks of its main service
            self._statuses[service.id] = range(now, now + (_LONG if is_quiet else _SHORT)), status
        return status

    def of_objects(self, now: int) -> list[Finding]:
        """Return the findings about all objects except services."""
        if now not in self._of_objects[0]:
            self._of_objects = range(now, now + _LONG), of_objects(self._store, now)
        return self._of_objects[1]

    def _invalidate(self, commit: Commit) -> None:
        tasks = [event.object for event in commit.events if isinstance(event.object, Task)]
        if commit.restored or len(tasks) < len(commit.events):
            self._statuses.clear()
            self._of_objects = range(0), []
        for task in tasks if self._statuses else ():
            self._statuses.pop(task.service_id, None)
            if task.main is not None and (main := self._store.task(task.main.id)) is not None:
                self._statuses.pop(main.service_id, None)
