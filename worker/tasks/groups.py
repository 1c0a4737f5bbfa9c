"""Orders the steps of a main task and its sidecars on this node. It needs no manager.

A sidecar is prepared after its main task, and starts once the main container has started. It stops after the main
container, so that it can read its last output. With a shared pid namespace it stops first, because the kernel kills it
when the main process ends.
"""

import asyncio
from collections.abc import Callable
from typing import Protocol

from core.model import Task, TaskState, TaskStatus
from core.settings.sidecars import PID
from worker.executor import Controller
from worker.executor.machine import Call
from worker.task_errors import TemporaryError

MAIN_END_WAIT = 2.0
"""Seconds that a sidecar holds back a failure that the end of its main container may have caused."""


class Member(Protocol):
    """The part of a `TaskManager` that its group uses."""

    task: Task
    status: TaskStatus
    controller: Controller

    @property
    def must_stop(self) -> bool: ...

    @property
    def has_ended(self) -> bool: ...

    def stop(self) -> None: ...


class Groups:
    """For a task that is in no group, each method returns at once."""

    def __init__(self) -> None:
        self._members: dict[str, Member] = {}
        self._sidecars: dict[str, list[Member]] = {}
        """By the id of their main task."""
        self._stopping: set[str] = set()
        """The ids of the main tasks that get no more connections, and wait for sidecars with their pid namespace."""
        self._changed = asyncio.Event()

    def add(self, member: Member) -> None:
        self._members[member.task.id] = member
        if member.task.main is not None:
            self._sidecars.setdefault(member.task.main.id, []).append(member)
            # The main task may be a later item of the same assignment.
            asyncio.get_running_loop().call_soon(self._stop_if_alone, member)
        self.changed(member)

    def forget(self, member: Member) -> None:
        """Call this when the task's container was removed."""
        if self._members.get(member.task.id) is member:
            del self._members[member.task.id]
            self._stopping.discard(member.task.id)
        if (main := member.task.main) is not None:
            self._sidecars[main.id].remove(member)
            self.changed(member)
            if not self._sidecars[main.id]:
                del self._sidecars[main.id]

    def changed(self, member: Member) -> None:
        """Call this when the task has a new status, or when its container has stopped."""
        main_id = member.task.id if member.task.main is None else member.task.main.id
        if main_id not in self._sidecars:
            return
        if (main := self._members.get(main_id)) is not None:
            sidecars = self._live_sidecars(main)
            main.controller.share({share for sidecar in sidecars for share in _shares(sidecar)})
            for sidecar in sidecars:
                if self._is_turn_of(sidecar, main):
                    sidecar.stop()
        self._changed.set()
        self._changed.clear()

    async def before_call(self, member: Member, call: Call) -> None:
        """Wait until the main container exists for a sidecar's preparation, or has started for a sidecar's start."""
        if member.task.main is None or call not in (Call.PREPARE, Call.START):
            return
        main = self._main_of(member)
        if main is None:
            raise TemporaryError(f"waits for its main task {member.task.main.id}, which is not on this node")
        await self._until(lambda: main.status.state >= TaskState.READY)
        if call is Call.START and main.status.state < TaskState.RUNNING:
            await main.controller.started()

    async def after_failure(self, member: Member, call: Call) -> None:
        """Give the main task time to report its end. `Member.stop` then cancels this call, and the failure with it."""
        if member.task.main is not None and (call is Call.START or (call is Call.WAIT and PID in _shares(member))):
            await asyncio.sleep(MAIN_END_WAIT)

    async def before_stop(self, member: Member) -> None:
        """Wait for the members that stop before this one."""
        if (main := self._main_of(member)) is not None:
            if main.must_stop and member.status.state >= TaskState.STARTING:
                await self._until(lambda: member.has_ended or self._is_turn_of(member, main))
        elif member.task.id in self._sidecars:
            self._stopping.add(member.task.id)
            self.changed(member)
            await self._until(lambda: all(PID not in _shares(sidecar) for sidecar in self._live_sidecars(member)))

    async def wait_for_sidecars(self, member: Member) -> bool:
        """Wait until the task's sidecars have ended. Return whether there was one to wait for."""
        if not self._live_sidecars(member):
            return False
        await self._until(lambda: not self._live_sidecars(member))
        return True

    def _main_of(self, member: Member) -> Member | None:
        return None if member.task.main is None else self._members.get(member.task.main.id)

    def _live_sidecars(self, main: Member) -> list[Member]:
        return [sidecar for sidecar in self._sidecars.get(main.task.id, ()) if not sidecar.has_ended]

    def _is_turn_of(self, sidecar: Member, main: Member) -> bool:
        """Return whether the sidecar must stop now, because of its main task."""
        return main.has_ended or (PID in _shares(sidecar) and main.task.id in self._stopping)

    def _stop_if_alone(self, sidecar: Member) -> None:
        """Stop a sidecar that was prepared beside a main task which the node does not have any more."""
        if sidecar.status.state >= TaskState.READY and self._main_of(sidecar) is None:
            sidecar.stop()

    async def _until(self, holds: Callable[[], bool]) -> None:
        while not holds():
            await self._changed.wait()


def _shares(member: Member) -> tuple[str, ...]:
    return () if member.task.main is None else member.task.main.shares
