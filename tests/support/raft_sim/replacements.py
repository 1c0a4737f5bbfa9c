"""Simulated replacements for the threads, sockets and gRPC calls of the Raft package."""

import asyncio
import math
from collections.abc import AsyncIterator, Callable
from contextvars import ContextVar
from typing import Any

from proto import raft_pb2 as pb
from raft.algorithm.algorithm import Algorithm
from raft.algorithm.events import Connected, Disconnected, Event, Output, Quit
from raft.membership import Configuration, Peer
from raft.messages import Message
from raft.storage.snapshot import Snapshot
from raft.thread import Mailbox
from raft.transport import snapshots as wire
from tests.support.raft_sim.disk import Crash
from tests.support.raft_sim.loop import Handle, SimulatedLoop
lazy from tests.support.raft_sim.process import Process

RUNNING: ContextVar[Process] = ContextVar("RUNNING")
"""The simulated process that the current code belongs to."""
_INSTALL_SECONDS = 8.0
_MAX_TURNS = 2


class SimulatedThread:
    """Replaces raft.thread.RaftThread. Handles events at once, unless the process is frozen or waits for its disk."""

    def __init__(self, algorithm: Algorithm, loop: SimulatedLoop, failed: Callable[[Exception], None]) -> None:
        self.member = RUNNING.get()
        self.member.thread = self
        self.algorithm = algorithm
        self.ended = False
        self._loop = loop
        self._failed = failed
        self._post = algorithm.post
        self._started = False
        self._waits = False
        """Whether the next call of `_turns` begins with `poll`. The value is False only for the first call."""
        self._busy_until = 0.0
        self._due: Handle | None = None
        self._next: Handle | None = None
        algorithm.post = self.post  # type: ignore[method-assign]

    def start(self) -> None:
        self._started = True
        self.wake()

    async def stop(self) -> None:
        self.post(Quit())
        while self._started and not self.ended:  # noqa: ASYNC110 - polling costs no real time here
            await asyncio.sleep(0.01)
        self.end()

    def end(self) -> None:
        if not self.ended:
            self.ended = True
            self.algorithm.close()

    def post(self, event: Event) -> None:
        self._post(event)
        self.wake()

    def wake(self) -> None:
        if self._started and self._due is None:
            at = max(self._busy_until, self.member.frozen_until)
            later = at > self._loop.time()
            context = self.member.context
            if later:
                self._due = self._loop.call_at(at, self._run, context=context)
            else:
                self._due = self._loop.call_soon(self._run, context=context)

    def _run(self) -> None:
        self._due = None
        if self.ended:
            return
        if self.member.frozen_until > self._loop.time():
            self.wake()
            return
        disk = self.member.disk
        try:
            wait = self._turns()
        except Crash:
            self.member.crash()
            return
        except Exception as error:
            self.end()
            self._loop.call_soon(self._failed, error)
            return
        self._busy_until = self._loop.time() + disk.lag
        if disk.lag:
            disk.lag = 0.0
            wait = self.algorithm.idle_for()
        if self._next is not None:
            self._next.cancel()
        if wait < math.inf:
            self._next = self._loop.call_at(self._busy_until + max(wait, 0.001), self.wake)

    def _turns(self) -> float:
        """Run the algorithm's next turns. Return how long the member may then wait for events, in seconds."""
        self.member.before_turn()
        if self._waits:
            self.algorithm.poll()  # the real thread waits for events in `poll`
        self._waits = True
        for _ in range(_MAX_TURNS):  # handling an event can cause further events
            wait = self.algorithm.step(block=False)
            if self.algorithm.quit:
                self.end()
                return wait
            if wait > 0:
                break
        self.member.after_turn()
        return wait


class SimulatedMailbox(Mailbox):
    """A slow disk delays messages and outputs. A busy event loop delays outputs further."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        super().__init__(loop)
        self._member = RUNNING.get()
        self._taken_at = 0.0

    def send(self, messages: list[tuple[str, Message]]) -> None:
        self._later(self._member.disk.lag, super().send, messages)

    def give(self, outputs: list[Output]) -> None:
        busy = max(self._member.loop_lag, self._member.world.loop_lag * self._member.world.rng.random())
        self._taken_at = max(self._taken_at, self._loop.time() + self._member.disk.lag + busy)
        self._later(self._taken_at - self._loop.time(), super().give, outputs)

    def _later(self, delay: float, put: Callable[[Any], None], what: list[Any]) -> None:
        if delay > 0:
            self._loop.call_later(delay, put, what)
        else:
            put(what)

    def _drain(self) -> None:
        thaw = self._member.frozen_until
        if thaw > self._loop.time():
            self._loop.call_at(thaw, self._drain)
        else:
            super()._drain()


class SimulatedLinks:
    """Replaces raft.transport.links.Links."""

    def __init__(
        self,
        own: Peer,
        _credentials: object,
        post: Callable[[Event], None],
        _moved: Callable[[], None],
        removed: Callable[[], None],
        _refused: object,
    ) -> None:
        self.member = RUNNING.get()
        self.member.links = self
        self.up: dict[str, int] = {}
        """Maps the ids of connected members to their `Process.life`, which changes when a member restarts."""
        self._own = own
        self._post = post
        self._removed = removed
        self._wanted: dict[str, Peer] = {}
        self._closed = False

    def follow(self, configuration: Configuration) -> None:
        self._wanted = dict(configuration.peers)
        self._wanted.pop(self._own.node_id, None)
        self.check_connections()

    def check_connections(self) -> None:
        for node_id in sorted(self.up.keys() | self._wanted.keys()):
            life = self._life(node_id)
            if self.up.get(node_id) != life:
                if self.up.pop(node_id, None) is not None:
                    self._post(Disconnected(node_id))
                if life is not None:
                    self.up[node_id] = life
                    self._post(Connected(node_id))

    def _life(self, node_id: str) -> int | None:
        """Return the member's `Process.life`, or None if the member cannot be reached."""
        peer, world = self._wanted.get(node_id), self.member.world
        other = world.members.get(node_id)
        if peer is None or other is None or not other.running or not world.connected(self.member.id, node_id):
            return None
        if self._own.incarnation in other.node.removed_members:
            self._removed()
            return None
        return other.life if other.node.own.incarnation == peer.incarnation else None

    def send(self, receiver: str, message: Message) -> None:
        if receiver in self.up:
            self.member.send(receiver, message)

    def reachable(self, node_id: str) -> bool:
        return node_id == self._own.node_id or node_id in self.up

    def connection(self, node_id: str) -> tuple[Process, Process] | None:
        return (self.member, self.member.world.members[node_id]) if node_id in self.up else None

    def seen_at(self, node_id: str, addr: str) -> None:
        """Do nothing: addresses do not change here."""

    def moved(self) -> list[Peer]:
        return []

    async def close(self) -> None:
        self._wanted.clear()
        self.up.clear()


class SimulatedServicer:
    """Replaces raft.transport.servicer.Servicer."""

    def __init__(self, _host: object) -> None:
        self._member = RUNNING.get()

    def reply(self, receiver: str, message: Message) -> None:
        member = self._member
        other = member.world.members[receiver]
        if other.running and other.links.up.get(member.id) == member.life:
            member.send(receiver, message)

    def refuse_removed(self) -> None:
        """Do nothing: a removed member notices its removal in `SimulatedLinks.check_connections`."""

    def close(self) -> None:
        """Do nothing: there are no streams."""


async def send_snapshot(
    connection: tuple[Process, Process], snapshot: Snapshot, term: int, _timeout: float
) -> pb.RaftSnapshotInstalled:
    """Replace raft.transport.snapshots.send_snapshot. The snapshot may arrive cut short, late or twice."""
    sender, receiver = connection
    world = sender.world
    parts = list(wire._parts(snapshot, term))
    if world.rng.random() < world.loss:
        world.count("snapshot cut short")
        parts.pop()
    await asyncio.sleep(world.rng.uniform(0.01, 0.5))
    receiver.snapshots.append((sender.id, parts))
    if world.rng.random() < world.repeat_rate:
        world.loop.call_later(world.rng.uniform(0.1, 3), receiver.repeat_snapshot)
    task = receiver.install(sender.id, parts) if world.connected(sender.id, receiver.id) else None
    if task is None:
        raise ConnectionResetError("the stream ended")
    await asyncio.wait((task,), timeout=_INSTALL_SECONDS)
    if not task.done() or task.cancelled() or task.exception() is not None:
        raise ConnectionResetError("the snapshot was not installed")
    return task.result()


async def as_stream(parts: list[pb.RaftSnapshotPart]) -> AsyncIterator[pb.RaftSnapshotPart]:
    for part in parts:
        yield part
