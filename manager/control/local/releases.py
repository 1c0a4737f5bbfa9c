"""The calls for releases."""

from contextlib import suppress
from dataclasses import replace

from core.errors import PyswarmError
from core.ids import new_id
from core.limits import MANY_SERVICES
from core.model import (
    Release,
    ReleaseRequest,
    ReleaseResult,
)
from core.settings.routes import route_fields
from core.settings.stacks import check_stack_size
from manager.control.explain import Scratch
from manager.control.local.base import id_for
from manager.control.local.objects import ObjectCalls
from manager.control.local.routing import RoutingCalls
from manager.releases import steps, stopping, submission
from manager.rules.outdated_nodes import OutdatedNodes
from manager.rules.releases import active_release, services_of
from manager.scheduler.memory import UNMEASURED
from manager.state.store import Transaction


class ReleaseCalls(ObjectCalls, RoutingCalls):
    async def submit_release(self, request: ReleaseRequest, request_id: bytes, dry_run: bool = False) -> ReleaseResult:
        release_id = id_for(request_id)
        if any(route_fields(item.spec.labels) for item in request.services):
            await self.check_router_image()
        memory = UNMEASURED
        if request.options.is_safe and self._measure_memory is not None:
            memory = await self._measure_memory(request.stack)

        def check(copy: Scratch) -> tuple[ReleaseResult, submission.StackSize]:
            size = submission.size_after(copy.tx, request)
            if request.services:
                check_stack_size(request.stack, size.services, size.specs)
            if dry_run:
                submission.assume_images(copy.tx, request, new_id)
            tried = submission.check_release(copy.tx, release_id, request, new_id, copy.now, memory)
            submission.check_rollback_names(tried.release or Release())
            return tried, size

        def store(tx: Transaction) -> ReleaseResult:
            return submission.submit_release(tx, release_id, request, new_id, self._clock.now(), memory)

        result, size = await self._run_on_copy(check)
        if dry_run:
            return result
        result = await self._replicator.update(store, in_thread=size.is_large or _is_large(result))
        await self._take_first_steps(request.stack)
        if result.release is None:
            return result
        current = self._store.get(Release, result.release.id)
        return replace(result, release=current or result.release)

    async def set_stopped(self, stack: str, names: list[str], is_stopped: bool, by: str) -> None:
        def change(tx: Transaction) -> None:
            if is_stopped:
                stopping.stop_services(tx, stack, names, by, self._clock.now())
            else:
                stopping.start_services(tx, stack, names, by, new_id, self._clock.now())

        await self._replicator.update(change, in_thread=len(services_of(self._store, stack)) > MANY_SERVICES)

    async def cancel_release(self, stack: str, by: str = "") -> Release:
        return self._written(Release, await self._replicator.update(lambda tx: steps.cancel_release(tx, stack, by)))

    async def _take_first_steps(self, stack: str) -> None:
        """Advance the stack's release until it has to wait. Leave a large one to the controller."""

        def advance(tx: Transaction) -> bool:
            release = active_release(tx, stack)
            if release is None or steps.is_large(release) or OutdatedNodes.of(tx).hold_up_stack(tx, stack):
                return False
            return steps.advance(tx, stack, steps.Leader(new_id, self._routing), self._clock.now(), may_expire=False)

        with suppress(PyswarmError):  # the release is stored, so the next leader continues it
            while await self._replicator.update(advance):
                pass


def _is_large(tried: ReleaseResult) -> bool:
    """Return whether the release changes many services. It may remove or restore them, so the stack can be small."""
    return tried.release is not None and steps.is_large(tried.release)
