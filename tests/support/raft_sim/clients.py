"""Concurrent clients that read, write, retry with the same request id, and record the results."""

import asyncio
import itertools
import math
from collections import defaultdict
from collections.abc import Coroutine
from typing import Any

from core.errors import NotLeader, PyswarmError, UnknownOutcome
from tests.support.raft.linearizability import Operation, is_linearizable
from tests.support.raft_sim.invariants import Violation
from tests.support.raft_sim.machine import append
from tests.support.raft_sim.member import Member
from tests.support.raft_sim.world import World

KEYS = 6
_ATTEMPTS = 6
_LARGE_BYTES = 5000
Action = int | tuple[int, ...]
"""The appended value, or the list that was read."""


class History:
    def __init__(self) -> None:
        self.operations: defaultdict[int, list[Operation[Action]]] = defaultdict(list)
        """Maps keys to operations. Keys are independent, so each key is checked alone."""

    def check(self) -> None:
        for key, operations in self.operations.items():
            if not lists_are_linearizable(operations):
                raise Violation(f"the history of key {key} is not linearizable: {operations}")


def lists_are_linearizable(operations: list[Operation[Action]]) -> bool:
    """Return whether operations on one list are linearizable.

    Lists only grow. So the search skips states that contradict the longest list that was read. An unanswered write may
    have had no effect. So the search skips this write unless its value was read.
    """
    longest = max(
        (operation.action for operation in operations if isinstance(operation.action, tuple)), key=len, default=()
    )

    def step(state: tuple[int, ...], action: Action) -> tuple[int, ...] | None:
        if isinstance(action, tuple):
            return state if action == state else None
        if len(state) < len(longest) and longest[len(state)] != action:
            return None
        return (*state, action)

    known = [each for each in operations if each.returned < math.inf or each.action in longest]
    return is_linearizable(known, (), step)


class Clients:
    def __init__(self, world: World, count: int, large: bool) -> None:
        self.history = History()
        self._world = world
        self._large = large
        self._values = itertools.count(1)
        self._over = False
        self._running = [world.loop.spawn(self._run()) for _ in range(count)]

    @property
    def done(self) -> bool:
        return all(task.done() for task in self._running)

    def finish(self) -> None:
        self._over = True

    async def _run(self) -> None:
        rng = self._world.rng
        while not self._over:
            await asyncio.sleep(rng.expovariate(4))
            key = rng.randrange(KEYS)
            if rng.random() < 0.4:
                await self.read(rng.choice(list(self._world.members.values())), key)
            else:
                await self._write(key)

    async def read(self, member: Member, key: int) -> None:
        called = self._world.loop.now
        try:
            values = await self._call_with_timeout(member, member.read(key))
        except PyswarmError, TimeoutError:
            self._world.count("read refused")
            return
        self._world.count("read")
        self.history.operations[key].append(Operation(values, called, self._world.loop.now))

    async def _write(self, key: int) -> None:
        world, rng = self._world, self._world.rng
        request_id, value = world.request_id(), next(self._values)
        command = append(key, value, _LARGE_BYTES if self._large and rng.random() < 0.3 else 0)
        operation: Operation[Action] = Operation(value, world.loop.now)
        self.history.operations[key].append(operation)
        doubtful = False
        member = world.leader() or self._random_member()
        for attempt in range(_ATTEMPTS):
            world.faults["retried after an unknown outcome"] += doubtful
            try:
                await self._call_with_timeout(member, member.write(request_id, command))
            except UnknownOutcome, TimeoutError:
                doubtful = True
                member = self._random_member()
            except NotLeader as error:
                member = world.members.get(error.leader.partition(":")[0]) or self._random_member()
            except PyswarmError:
                member = self._random_member()
            else:
                operation.returned = world.loop.now
                if rng.random() < 0.1:
                    await self._repeat_acknowledged(member, request_id, command)
                return
            await asyncio.sleep(rng.uniform(0, 0.2 * 2**attempt))
        if not doubtful:
            world.count("write refused")
            world.invariants.refused.add(request_id)

    async def _repeat_acknowledged(self, member: Member, request_id: bytes, command: bytes) -> None:
        """Send an acknowledged write again. `Invariants` checks that it gets the same response as the first time."""
        self._world.count("repeated after the answer")
        try:
            await self._call_with_timeout(member, member.write(request_id, command))
        except PyswarmError, TimeoutError:
            return

    async def _call_with_timeout[Response](self, member: Member, call: Coroutine[Any, Any, Response]) -> Response:
        """Return the response of `call`.

        If there is no response within a random time, raise TimeoutError, but let the call continue.
        """
        self._world.events += 1
        task = self._world.loop.create_task(call)
        task.add_done_callback(lambda done: done.cancelled() or done.exception())
        async with asyncio.timeout(self._world.rng.choice([1.0, 4.0, 8.0])):
            return await asyncio.shield(task)

    def _random_member(self) -> Member:
        return self._world.rng.choice(list(self._world.members.values()))
