"""The calls for explanations, findings and risks."""

from collections.abc import Sequence

from core.ids import new_id
from core.model import (
    Explanation,
    Node,
    Service,
)
from core.model.autoscale import AutoscaleStatus
from core.model.traffic import NO_REPORTS, RoutingStatus
from manager.control.api import Filters
from manager.control.explain import explain_service, explain_task
from manager.control.filters import services_named_by
from manager.control.local.base import ControlBase, in_steps
from manager.diagnosis import Finding, RouteCheck, ServiceStatus, of_task
from manager.diagnosis.cluster import completed
from manager.diagnosis.risks import risks_of
from manager.state.lookup import find_newest_task, find_service
from manager.state.store import View

_STATUSES_PER_STEP = 5


class DiagnosisCalls(ControlBase):
    async def explain_service(self, ref: str) -> Explanation:
        await self._read_barrier()
        service = find_service(self._store, ref)
        return await self._run_on_copy(lambda scratch: explain_service(scratch, service))

    async def explain_task(self, ref: str) -> Explanation:
        await self._read_barrier()
        task = find_newest_task(self._store, ref)
        return await self._run_on_copy(lambda scratch: explain_task(scratch, task))

    async def service_findings(
        self, ref: str, routing: RoutingStatus = NO_REPORTS, autoscaling: Sequence[AutoscaleStatus] = ()
    ) -> list[Finding]:
        await self._read_barrier()
        view = self._store
        service = find_service(self._store, ref)
        now = self._clock.now()
        own = self._findings.status(service, now).findings
        return completed(service, own, RouteCheck(view, routing, now), autoscaling, now)

    async def service_statuses(self, filters: Filters) -> list[tuple[Service, ServiceStatus]]:
        await self._read_barrier()
        found: list[tuple[Service, ServiceStatus]] = []
        async for part in in_steps(services_named_by(self._store, filters), _STATUSES_PER_STEP):
            stored = filter(None, (self._store.service(service.id) for service in part))
            now = self._clock.now()
            found += ((service, self._findings.status(service, now)) for service in stored)
        return found

    async def object_findings(self) -> list[Finding]:
        await self._read_barrier()
        return self._findings.of_objects(self._clock.now())

    async def risks(self, managers: Sequence[Node], own: View | None = None) -> list[Finding]:
        await self._read_barrier()
        return await self._run_on_copy(lambda copy: list(risks_of(copy.tx, managers, new_id, copy.now, own)))

    async def task_findings(self, ref: str) -> list[Finding]:
        await self._read_barrier()
        return of_task(self._store, find_newest_task(self._store, ref), self._clock.now())
