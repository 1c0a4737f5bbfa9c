"""The calls for routes and the router."""

from collections.abc import Sequence

from core.errors import InvalidArgument
from core.ids import new_id
from core.model import (
    RouterSpec,
    SecretSpec,
    ServiceSpec,
)
from core.model.traffic import RoutingStatus
from core.settings.labels import STACK
from core.settings.teams import stack_of
from manager.control.local.base import ControlBase
from manager.routing import router_commands
from manager.routing.image import lacks_image
from manager.routing.maintenance import end_maintenance, start_maintenance
from manager.routing.route_checks import check_stack_routes
from manager.routing.settings import router_of, router_service
from manager.state.store import Transaction
from manager.teams import policy
from manager.validation.checks import check_size


class RoutingCalls(ControlBase):
    async def check_stack_routes(
        self, specs: Sequence[ServiceSpec], removed: Sequence[str], secrets: Sequence[SecretSpec]
    ) -> None:
        await self._read_barrier()
        for spec in specs:
            policy.check_service(self._store, spec)
        if specs:
            stack = specs[0].labels.get(STACK, stack_of(specs[0].name))
            policy.check_stack(self._store, stack, (), [*removed, *(item.name for item in secrets)])
        await self._run_on_copy(
            lambda scratch: check_stack_routes(scratch.tx, specs, removed, secrets, new_id, scratch.now)
        )

    async def routing_status(self, service_ids: list[str]) -> RoutingStatus:
        await self._read_barrier()
        return self._routing(service_ids)

    async def update_router(
        self, version: int, spec: RouterSpec, restart: bool = False, renew_image: bool = False, by: str = ""
    ) -> None:
        check_size(spec)
        if renew_image and spec.image:
            raise InvalidArgument(f"the router uses the image {spec.image}, not the default one: add --default-image")
        returns_to_default = not spec.image and bool(router_of(self._store).spec.image)
        if self._router_images is not None and (renew_image or returns_to_default):
            await self._router_images.check()

        def update(tx: Transaction) -> None:
            policy.check_settings(tx, spec)
            router_commands.update_router(tx, version, spec, restart, by)

        await self._replicator.update(update)
        if renew_image and self._router_images is not None:
            await self._router_images.renew()

    async def set_maintenance(self, stack: str, enabled: bool, allow: list[str], by: str) -> None:
        def change(tx: Transaction) -> None:
            if enabled:
                start_maintenance(tx, stack, allow, by, self._clock.now())
            else:
                end_maintenance(tx, stack)

        await self._replicator.update(change)

    async def check_router_image(self) -> None:
        await self._read_barrier()
        if self._router_images is not None and router_service(self._store) is None and lacks_image(self._store):
            await self._router_images.check()
