"""A simulated node with a disk and the product's RaftNode."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from contextvars import copy_context
from typing import Any

from core.errors import PyswarmError, Unavailable, UnknownOutcome
from core.ids import base36
from proto import raft_pb2 as pb
from raft import codec
from raft.algorithm.events import Received
from raft.consensus import RaftNode
from raft.messages import Message
from raft.storage import state as storage
from raft.storage.errors import StorageFailed
from tests.support.raft_sim.disk import Crash, Disk
from tests.support.raft_sim.machine import Lists
from tests.support.raft_sim.replacements import RUNNING, SimulatedLinks, SimulatedThread, as_stream
lazy from tests.support.raft_sim.world import World

CLUSTER = base36(7, 25)
_FAR_FUTURE = 1e6


class OrderedTasks(dict["asyncio.Task[Any]", None]):
    """A set in insertion order.

    The order of a plain set depends on memory addresses, so runs with the same seed could differ.
    """

    def add(self, task: asyncio.Task[Any]) -> None:
        self[task] = None

    def discard(self, task: asyncio.Task[Any]) -> None:
        self.pop(task, None)


class NotReached(Unavailable):
    """The request did not reach the member."""


class Process:
    """A node whose process can crash, freeze and restart."""

    node: RaftNode
    thread: SimulatedThread
    links: SimulatedLinks
    machine: Lists

    def __init__(self, world: World, number: int, first: bool) -> None:
        self.world = world
        self.id = base36(number, 25)
        self.addr = f"{self.id}:2377"
        factors = world.timeout_factors
        self.timing = world.timing.with_longer_timeouts(factors[(number - 1) % len(factors)])
        self.life = 0
        """The number of times that the process was started."""
        self.running = False
        self.frozen_until = 0.0
        self.loop_lag = 0.0
        """The delay of the event loop in seconds."""
        self.may_campaign = True
        """Whether the member may become a candidate."""
        self.snapshots: list[tuple[str, list[pb.RaftSnapshotPart]]] = []
        """The received snapshots, each with its sender."""
        self.disk = Disk(world.folder / self.id, world.rng, world.count)
        self.context = copy_context()
        self._led = 0
        self._tasks = OrderedTasks()
        made = storage.create(self.disk.folder, CLUSTER, self.id, self.addr if first else None, lambda _: None)
        made.journal.close()
        self.start()

    # -- life

    def start(self) -> None:
        self.life += 1
        self.frozen_until = 0.0
        self.disk.start()
        self.snapshots.clear()
        self.clock_offset = self.world.rng.uniform(0, 1e5)
        self.machine = Lists(self.world.invariants.applied, self.world.count)
        self.context = copy_context()
        self.context.run(RUNNING.set, self)
        try:
            self.node = self.context.run(self._open)
        except Crash, StorageFailed:
            return
        self.running = True
        self.spawn(self.node.start())
        self.spawn(self._watch_end())

    def _open(self) -> RaftNode:
        state = storage.load(self.disk.folder, CLUSTER, self.id, self.disk.sync)
        node = RaftNode(state, self.addr, None, self.machine, self.timing)  # type: ignore[arg-type]
        node._tasks = OrderedTasks()  # type: ignore[assignment]
        return node

    async def _watch_end(self) -> None:
        reason = await self.node.ended()
        if reason is not None:
            self.world.count("stopped by its disk" if isinstance(reason, StorageFailed) else "stopped")
            self.world.stopped.append(reason)
        self.crash()

    async def stop(self) -> None:
        """Stop the process as SIGTERM does."""
        await self.node.stop()

    def crash(self) -> None:
        if not self.running:
            return
        self.running = False
        self.world.rules.update(self.thread.algorithm.guard.fired)
        self.node._mailbox.close()
        self.thread.end()
        for task in [*self.node._tasks, *self._tasks]:
            task.cancel()

    def freeze(self, seconds: float) -> None:
        """Pause the process as SIGSTOP does."""
        self.frozen_until = max(self.frozen_until, self.world.loop.now + seconds)

    def spawn[Response](self, work: Coroutine[Any, Any, Response]) -> asyncio.Task[Response]:
        """Start a task that ends with the process."""
        task = self.world.loop.create_task(work, context=self.context)
        self._tasks.add(task)
        task.add_done_callback(self._done)
        return task

    def _done(self, task: asyncio.Task[Any]) -> None:
        self._tasks.discard(task)
        error = None if task.cancelled() else task.exception()
        if error is not None and not isinstance(error, PyswarmError):
            self.world.loop.fail(error)

    # -- turns

    def before_turn(self) -> None:
        if not self.may_campaign:
            self.thread.algorithm._core.election_deadline = self.world.clock() + _FAR_FUTURE

    def after_turn(self) -> None:
        core = self.thread.algorithm._core
        if core._isLeader() and core.raftCurrentTerm != self._led:
            self._led = core.raftCurrentTerm
            self.world.invariants.leads(self.id, self._led, core.log.journal)

    # -- the network

    def send(self, receiver: str, message: Message) -> None:
        self.world.carry(self.id, receiver, codec.encode_message(message))

    def deliver(self, sender: str, wire: pb.RaftMessage) -> None:
        self.thread.post(Received(sender, codec.decode_message(wire)))

    def check_connections(self) -> None:
        self.links.check_connections()

    def install(self, sender: str, parts: list[pb.RaftSnapshotPart]) -> asyncio.Task[pb.RaftSnapshotInstalled] | None:
        return self.spawn(self._install(sender, parts)) if self.running else None

    async def _install(self, sender: str, parts: list[pb.RaftSnapshotPart]) -> pb.RaftSnapshotInstalled:
        return await self.node.install(sender, as_stream(parts))

    def repeat_snapshot(self, number: int = -1) -> None:
        if self.running and self.snapshots:
            self.world.count("snapshot repeated")
            self.install(*self.snapshots[number])

    # -- client requests

    async def ask[Response](self, work: Callable[[RaftNode], Awaitable[Response]]) -> Response:
        """Run `work` on this member, and return the result.

        Raise NotReached if the request did not arrive, and UnknownOutcome if the response was lost.
        """
        life = self.life
        await asyncio.sleep(self.world.latency())
        while self.frozen_until > self.world.loop.now:  # noqa: ASYNC110 - the process may be frozen again
            await asyncio.sleep(self.frozen_until - self.world.loop.now)
        if not self.running or self.life != life:
            raise NotReached("the member is down")
        task = self.spawn(_awaited(work(self.node)))
        await asyncio.wait((task,))
        if task.cancelled():
            raise UnknownOutcome("the connection was lost")
        await asyncio.sleep(self.world.latency())
        return task.result()

    async def write(self, request_id: bytes, command: bytes) -> int:
        async def work(node: RaftNode) -> int:
            index = await node.propose(command, request_id)
            self.world.invariants.acknowledged(request_id, index)
            return index

        return await self.ask(work)

    async def read(self, key: int) -> tuple[int, ...]:
        async def work(node: RaftNode) -> tuple[int, ...]:
            await node.read_barrier()
            return self.machine.read(key)

        return await self.ask(work)


async def _awaited[Response](response: Awaitable[Response]) -> Response:
    return await response
