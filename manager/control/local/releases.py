"""The calls for releases."""

from contextlib import suppress
from dataclasses import replace
from functools import partial

from core.errors import PyswarmError
from core.ids import new_id
from core.model import (
    Release,
    ReleaseRequest,
    ReleaseResult,
)
from core.settings.routes import route_fields
from manager.control.explain import Scratch
from manager.control.local.base import id_for
from manager.control.local.objects import ObjectCalls
from manager.control.local.routing import RoutingCalls
from manager.releases import steps, stopping, submission
from manager.scheduler.memory import UNMEASURED, MemoryUse
from manager.state.store import Transaction


class ReleaseCalls(ObjectCalls, RoutingCalls):
    async def submit_release(self, request: ReleaseRequest, request_id: bytes, dry_run: bool = False) -> ReleaseResult:
        release_id = id_for(request_id)
        if any(route_fields(item.spec.labels) for item in request.services):
            await self.check_router_image()
        memory = UNMEASURED
        if request.options.is_safe and self._measure_memory is not None:
            memory = await self._measure_memory(request.stack)

        def check(copy: Scratch) -> ReleaseResult:
            if dry_run:
                submission.assume_images(copy.tx, request, new_id)
            tried = submission.check_release(copy.tx, release_id, request, new_id, copy.now, memory)
            submission.check_rollback_names(tried.release or Release())
            return tried

        result = await self._run_on_copy(check)
        if dry_run:
            return result
        result = await self._store_release(release_id, request, memory)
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

        await self._replicator.update(change)

    async def cancel_release(self, stack: str, by: str = "") -> Release:
        return self._written(Release, await self._replicator.update(lambda tx: steps.cancel_release(tx, stack, by)))

    async def _store_release(self, release_id: str, request: ReleaseRequest, memory: MemoryUse) -> ReleaseResult:
        """Store each large file in a transaction of its own, and then the release."""
        stored = []
        if self._store.get(Release, release_id) is None:
            for spec in submission.large_files(request):
                store_file = partial(submission.store_file, spec=spec, ids=new_id, now=self._clock.now())
                stored.append(await self._replicator.update(store_file))
        return await self._replicator.update(
            lambda tx: submission.submit_release(tx, release_id, request, new_id, self._clock.now(), memory, stored)
        )

    async def _take_first_steps(self, stack: str) -> None:
        """Advance the stack's release until it has to wait."""

        def advance(tx: Transaction) -> bool:
            return steps.advance(tx, stack, steps.Leader(new_id, self._routing), self._clock.now(), may_expire=False)

        with suppress(PyswarmError):  # the release is stored, so the next leader continues it
            while await self._replicator.update(advance):
                pass
