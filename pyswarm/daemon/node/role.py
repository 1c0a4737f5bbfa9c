"""Starts and stops the node's manager when the role in the node's certificate changes."""

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import suppress
from functools import partial
from random import Random
from typing import Any

from core.backoff import Backoff
from core.epochs import Epoch
from core.errors import PyswarmError
from core.faults import Part, describe, keep_running
from core.late_imports import import_late
from core.logs import logger
from core.model import Role
from identity.credentials import Credentials
from worker.agent import Agent
from worker.session.known_epoch import KnownEpoch
lazy from manager.server.config import Bootstrap
lazy from manager.server.manager import Manager
lazy from manager.server.superseded import spread_epoch

_RETRY, _LONGEST_RETRY = 1.0, 8.0
"""The first and the longest time between attempts to change the role, in seconds."""
_STABLE = 60.0
"""Seconds. If a manager fails earlier after its start, the pause before its next start grows."""

log = logger("node")


class ManagerRole:
    def __init__(
        self,
        credentials: Credentials,
        agent: Agent,
        known_epoch: KnownEpoch,
        address: str,
        listening: str,
        new_manager: Callable[[bool], Manager],
        lock: Callable[[Manager], Coroutine[Any, Any, None]],
        wipe: Callable[[], None],
        spawn: Callable[[str, Part], None],
        bootstrap: Bootstrap | None,
        on_change: Callable[[], None],
    ) -> None:
        """The argument of `new_manager` is true for a new cluster. `lock` applies the autolock setting until cancelled.
        `wipe` deletes a former manager's Raft log. `spawn` keeps a part running until the node's services stop.
        `on_change` is called after each change of `manager` and of its store."""
        self.manager: Manager | None = None
        self.problem = ""
        """Why the manager cannot run, as a message for the user."""
        self._credentials = credentials
        self._agent = agent
        self._known_epoch = known_epoch
        self._is_spreading = self._is_stopped = False
        self._address = address
        self._listening = listening
        self._new_manager = new_manager
        self._lock = lock
        self._wipe = wipe
        self._spawn = spawn
        self._bootstrap = bootstrap
        self._on_change = on_change
        self._starting: Manager | None = None
        self._check_due = asyncio.Event()
        self._attempted = asyncio.Event()
        self._ending: asyncio.Task[None] | None = None
        """The task that stops the previous manager. Until this task ends, the folder of the Raft log is in use."""
        self._restarts = Backoff(Random(), first=_RETRY, limit=_LONGEST_RETRY)
        self._was_worker = False
        """Whether the node has been a worker since its Raft log was last deleted."""

    @property
    def join_progress(self) -> str:
        """A message for the user while this manager joins."""
        return self._starting.join_progress if self._starting is not None else ""

    async def start(self) -> None:
        """Return once the manager leads a new cluster, or is a member of an existing cluster."""
        await import_late("manager.server.manager")
        await import_late("pyswarm.daemon.wire.service")
        manager = self._new_manager(self._bootstrap is not None)
        self._starting = manager
        try:
            await manager.start(self._bootstrap, self._agent.managers)
        except BaseException:
            await manager.stop()
            raise
        finally:
            self._starting = None
        self.manager = manager
        manager.store.watch(lambda _: self._on_change())
        self._on_change()
        self._spawn("the watch of the manager", lambda: self._watch(manager))
        self._bootstrap = None  # after a demotion and a new promotion, the node must join this cluster
        self._agent.set_managers([self._address, *self._agent.managers])

    async def stop(self) -> None:
        """Stop the manager for good. `manager` stays set."""
        self._is_stopped = True
        if self.manager is not None:
            await self.manager.stop()
        await self._wait_for_previous()

    def certificate_changed(self) -> None:
        self._was_worker |= self._credentials.identity.role is not Role.MANAGER
        self._check_due.set()

    def supersede(self, epoch: Epoch) -> None:
        """Stop the manager and the tasks for good, because a recovery has replaced the cluster. The log stays."""
        if self._known_epoch.supersede(epoch):
            self._agent.follow_epoch()
            self._check_due.set()

    async def follow(self) -> None:
        backoff = Backoff(Random(), first=_RETRY, limit=_LONGEST_RETRY)
        while True:
            await self._check_due.wait()
            self._check_due.clear()
            try:
                await self._apply_role()
            except Exception as error:
                self._report_failure(error)
                self._attempted.set()
                await self._wait(backoff.next())
                self._check_due.set()
            else:
                self.problem = ""
                backoff.reset()
                self._attempted.set()

    async def wait_for_first_attempt(self) -> None:
        """Wait until the role has been applied, or an attempt has failed."""
        await self._attempted.wait()

    async def _apply_role(self) -> None:
        await self._wait_for_previous()
        if self._is_stopped:
            return
        if self._was_worker:
            await self._stop_and_wipe()
            self._was_worker = False
        if self._known_epoch.removal:
            await self._stop_and_spread()
        elif self._credentials.identity.role is Role.MANAGER and self.manager is None:
            await self.start()
            log.info("this node is a manager")

    async def _stop_and_spread(self) -> None:
        await self._stop_manager()
        await import_late("manager.server.superseded")
        if not self._is_spreading:
            self._is_spreading = True
            peers = [addr for addr in self._agent.managers if addr != self._address]
            spread = partial(spread_epoch, self._credentials, self._listening, self._known_epoch.epoch, peers)
            self._spawn("the report of the cluster's recovery", spread)

    async def _stop_and_wipe(self) -> None:
        """Stop the manager and delete its Raft log. A node that is promoted again must join with an empty log."""
        if self.manager is not None:
            await self._stop_manager()
            log.info("this node is not a manager any more")
        self._wipe()

    async def _watch(self, manager: Manager) -> None:
        """Restart the manager if it fails, for example because the disk is full."""
        now = asyncio.get_running_loop().time
        started_at = now()
        locking = asyncio.create_task(keep_running("autolock", lambda: self._lock(manager)))
        try:
            failure = await manager.ended()
        finally:
            locking.cancel()
        if failure is not None and self.manager is manager:
            log.error("the manager has failed; restarting it", reason=failure)
            self.problem = f"the manager on this node has failed: {failure}"
            await self._stop_manager()
            if now() - started_at > _STABLE:
                self._restarts.reset()
            await asyncio.sleep(self._restarts.next())
            self._check_due.set()

    async def _stop_manager(self) -> None:
        manager, self.manager = self.manager, None
        if manager is not None:
            self._on_change()
            self._ending = asyncio.create_task(manager.stop())
        await self._wait_for_previous()

    async def _wait_for_previous(self) -> None:
        if self._ending is not None:
            await asyncio.shield(self._ending)

    def _report_failure(self, error: Exception) -> None:
        reason = describe(error)
        problem = f"the manager on this node cannot run: {reason}"
        if problem != self.problem:
            role = self._credentials.identity.role.name.lower()
            bug = None if isinstance(error, PyswarmError | OSError) else error
            log.warning("cannot apply this node's role yet; retrying", role=role, reason=reason, exc_info=bug)
        self.problem = problem

    async def _wait(self, seconds: float) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._check_due.wait()
