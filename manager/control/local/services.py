"""The calls for services."""

from dataclasses import replace

from core.ids import new_id
from core.model import (
    Explanation,
    Service,
    ServiceSpec,
    UpdateOrder,
)
from core.model.autoscale import AutoscaleStatus
from core.settings.routes import route_fields
from manager.control.api import Filters
from manager.control.explain import dry_run
from manager.control.local.base import id_for, in_steps
from manager.control.local.objects import ObjectCalls
from manager.control.local.routing import RoutingCalls
from manager.control.names import name_for
from manager.diagnosis.counts import TaskCounts
from manager.images import catalog
from manager.releases.backups import check_recent_backups
from manager.routing import router_commands
from manager.state.lookup import find_service
from manager.state.store import Transaction, View
from manager.storage.volumes.problems import check_backup_targets, check_complete_backups
from manager.teams import policy
from manager.transactions import services
from manager.transactions.canary_checks import promote_service
from manager.validation import (
    validate_service_spec,
)

_SERVICES_PER_STEP = 100


class ServiceCalls(ObjectCalls, RoutingCalls):
    async def create_service(self, spec: ServiceSpec, request_id: bytes, by: str = "") -> Service:
        service_id = id_for(request_id)
        spec = _with_name(spec, service_id)
        await self._check_first_route(spec)
        now = self._clock.now()
        await self._replicator.update(lambda tx: services.create_service(tx, service_id, _checked(tx, spec), now, by))
        return self._written(Service, service_id)

    async def dry_run_service(self, spec: ServiceSpec) -> Explanation:
        service_id = new_id()
        spec = _with_name(spec, service_id)
        await self._read_barrier()
        return await self._run_on_copy(lambda scratch: dry_run(scratch, service_id, spec, new_id))

    async def list_services(self, filters: Filters) -> list[tuple[Service, TaskCounts]]:
        found: list[tuple[Service, TaskCounts]] = []
        async for part in in_steps(await self.list_objects(Service, filters), _SERVICES_PER_STEP):
            found += ((self._port_errors.add_to(service), self._counts.of(service)) for service in part)
        return found

    async def get_service(self, ref: str) -> Service:
        await self._read_barrier()
        return self._port_errors.add_to(find_service(self._store, ref))

    async def update_service(self, service_id: str, version: int, spec: ServiceSpec, by: str = "") -> Service:
        current = self._store.service(service_id)
        router_commands.refuse_router(current)
        validate_service_spec(spec)
        await self._check_first_route(spec, current)
        now = self._clock.now()
        await self._replicator.update(lambda tx: _update(tx, service_id, version, spec, now, by))
        return self._written(Service, service_id)

    async def rollback_service(self, service_id: str, version: int, by: str = "") -> Service:
        if (current := self._store.service(service_id)) is not None and current.previous_spec is not None:
            await self._check_first_route(current.previous_spec, current)
        now = self._clock.now()
        await self._replicator.update(lambda tx: services.rollback_service(tx, service_id, version, now, by))
        return self._written(Service, service_id)

    async def promote_service(self, ref: str, by: str = "") -> Service:
        service_id = find_service(self._store, ref).id
        now = self._clock.now()
        await self._replicator.update(lambda tx: promote_service(tx, service_id, now, by))
        return self._written(Service, service_id)

    async def rebalance_service(self, ref: str, max_unavailable: int, order: UpdateOrder) -> Service:
        service_id = find_service(self._store, ref).id
        now = self._clock.now()
        await self._replicator.update(
            lambda tx: services.rebalance_service(tx, service_id, max_unavailable, order, now)
        )
        return self._written(Service, service_id)

    async def remove_service(self, ref: str, by: str = "") -> None:
        await self._replicator.update(lambda tx: services.remove_service(tx, ref, by))

    async def autoscale_status(self, service_ids: list[str]) -> list[AutoscaleStatus]:
        await self._read_barrier()
        return self._autoscaling(service_ids)

    async def _check_first_route(self, spec: ServiceSpec, current: Service | None = None) -> None:
        routes = route_fields(spec.labels)
        if routes and (current is None or routes != route_fields(current.spec.labels)):
            await self.check_router_image()


def _with_name(spec: ServiceSpec, service_id: str) -> ServiceSpec:
    """Return `spec` with a generated name if it has none. Raises InvalidArgument for an invalid spec."""
    if not spec.name:
        spec = replace(spec, name=name_for(service_id))
    validate_service_spec(spec)
    return spec


def _update(tx: Transaction, service_id: str, version: int, spec: ServiceSpec, now: int, by: str) -> None:
    spec = _checked(tx, spec)
    current = tx.service(service_id)
    if current is not None and (current.spec.name, current.meta.version) == (spec.name, version):  # else it fails below
        check_recent_backups(tx, spec, now)
    services.update_service(tx, service_id, version, spec, now, by)


def _checked(view: View, spec: ServiceSpec) -> ServiceSpec:
    """Return `spec` with its image's digest. The policy comes first, so that no error shows what exists."""
    policy.check_service(view, spec)
    current = view.service_by_name(spec.name)
    check_backup_targets(view, spec, current)
    check_complete_backups(view, spec, current)
    return catalog.with_pinned_image(view, spec)
