"""Raft members in this process, with real certificates, gRPC and files."""

import asyncio
import gc
import json
import time
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import grpc

from core.clock import MILLISECOND, SECOND
from core.errors import NoQuorum, NotLeader, UnknownOutcome
from core.ids import new_id
from core.model import Role
from identity.channels import SERVER_OPTIONS
from identity.credentials import Credentials
from identity.keys import new_key_and_csr
from identity.model import NodeIdentity
from identity.root import create_root, issue
from proto.raft_pb2_grpc import add_RaftServicer_to_server
from raft import Leadership, RaftNode, Timing, open_member
from tests.support.waiting import TIMEOUT

STEADY = Timing(
    heartbeat=50 * MILLISECOND,
    election_min=20 * SECOND,
    election_max=30 * SECOND,
    check_quorum=60 * SECOND,
    request=60 * SECOND,
)
"""Long timeouts, so that pauses of a slow machine cause no elections. An election starts at once if the leader
transfers its leadership or loses its connections."""
_DAY = 86_400 * SECOND
HASTY = Timing(
    heartbeat=50 * MILLISECOND,
    election_min=300 * MILLISECOND,
    election_max=600 * MILLISECOND,
    check_quorum=SECOND,
)
SMALL = replace(STEADY, snapshot_entries=20, keep_entries=2)


class Authority:
    def __init__(self) -> None:
        self.cluster_id = new_id()
        self.root, self._key = create_root(time.time_ns())

    def credentials(self, node_id: str, role: Role = Role.MANAGER) -> Credentials:
        return Credentials(*self.issue(node_id, role), self.root)

    def issue(self, node_id: str, role: Role = Role.MANAGER) -> tuple[bytes, bytes]:
        key, csr = new_key_and_csr()
        identity = NodeIdentity(node_id, role, self.cluster_id)
        return key, issue(self.root, self._key, csr, identity, time.time_ns(), _DAY)


class Notebook:
    """A state machine that lists the applied commands."""

    def __init__(self) -> None:
        self.applied: list[tuple[int, bytes]] = []

    @property
    def commands(self) -> list[bytes]:
        return [command for _, command in self.applied]

    def apply(self, index: int, request_id: bytes, command: bytes) -> None:
        self.applied.append((index, command))

    def freeze(self) -> Callable[[], Iterator[bytes]]:
        held = tuple(self.applied)

        def chunks() -> Iterator[bytes]:
            for index, command in held:
                yield json.dumps([index, command.hex()]).encode()

        return chunks

    def thaw(self, index: int, chunks: Iterator[bytes]) -> Callable[[], None]:
        applied = [(at, bytes.fromhex(command)) for at, command in map(json.loads, chunks)]

        def use() -> None:
            self.applied = applied

        return use


class Manager:
    """A member that can be killed, and started again with the same files."""

    def __init__(self, authority: Authority, folder: Path, timing: Timing) -> None:
        self.id = new_id()
        self.credentials = authority.credentials(self.id)
        self.folder = folder / self.id
        self.timing = timing
        self.addr = ""
        self.notebook = Notebook()
        self.raft: RaftNode
        self._server: grpc.aio.Server | None = None

    async def start(self, bootstrap: bool = False, keep_addr: bool = True) -> None:
        self.notebook = Notebook()
        server = self._server = grpc.aio.server(options=SERVER_OPTIONS)
        wanted = self.addr if keep_addr and self.addr else "127.0.0.1:0"
        port = server.add_secure_port(wanted, self.credentials.server_credentials())
        self.addr = f"127.0.0.1:{port}"
        self.raft = open_member(
            self.folder, self.addr, self.credentials, self.notebook, bootstrap=bootstrap, timing=self.timing
        )
        add_RaftServicer_to_server(self.raft.servicer, server)
        await server.start()
        await self.raft.start()

    async def stop(self) -> None:
        await self.raft.stop()
        await self._close()

    async def kill(self) -> None:
        """Stop the member like `kill -9`: without a transfer of the leadership and without a sync."""
        self.raft._algorithm.quit = True
        await self.raft._thread.stop()
        self.raft._mailbox.close()
        await self._close()
        await self.raft._links.close()

    async def propose(self, command: bytes) -> int:
        return await self.raft.propose(command, new_id().encode())

    def shorten_response_timeout(self) -> None:
        """Report members as unreachable after 0.5 s without a response."""
        self.raft._algorithm._follower_detector.limit = SECOND // 2

    @property
    def leadership(self) -> Leadership:
        return self.raft.leadership

    async def _close(self) -> None:
        if self._server is not None:
            await self._server.stop(None)
            self._server = None


class Cluster:
    def __init__(self, folder: Path, timing: Timing) -> None:
        self.authority = Authority()
        self.folder = folder
        self.timing = timing
        self.managers: list[Manager] = []

    async def grow(self, count: int) -> None:
        for _ in range(count):
            manager = Manager(self.authority, self.folder, self.timing)
            await manager.start(bootstrap=not self.managers)
            self.managers.append(manager)
            if len(self.managers) > 1:
                await manager.raft.join(self.managers[0].addr)
            else:
                await until(lambda manager=manager: manager.leadership.is_leader)

    async def leader(self, *without: Manager) -> Manager:
        alive = [manager for manager in self.managers if manager not in without]
        await until(lambda: any(manager.leadership.is_leader for manager in alive))
        return next(manager for manager in alive if manager.leadership.is_leader)


@asynccontextmanager
async def cluster(folder: Path, size: int, timing: Timing = STEADY) -> AsyncIterator[Cluster]:
    made = Cluster(folder, timing)
    try:
        await made.grow(size)
        yield made
    finally:
        await asyncio.gather(*(manager.kill() for manager in made.managers if manager._server is not None))
        gc.collect()  # deletes gRPC servers before the event loop ends, because their destructor needs the loop


async def until(condition: Callable[[], bool]) -> None:
    """Wait until `condition` returns true. Raises TimeoutError after TIMEOUT seconds."""
    async with asyncio.timeout(TIMEOUT):
        while not condition():  # noqa: ASYNC110 - there is no event to wait for
            await asyncio.sleep(0.01)


async def commit(cluster: Cluster, command: bytes, *without: Manager) -> None:
    """Propose the command until it is committed, but never to the managers in `without`."""
    request_id = new_id().encode()
    async with asyncio.timeout(TIMEOUT):
        while True:
            leader = await cluster.leader(*without)
            try:
                await leader.raft.propose(command, request_id)
                return
            except NotLeader, NoQuorum, UnknownOutcome:
                await asyncio.sleep(0.05)


async def wait_until_applied(managers: list[Manager], command: bytes) -> None:
    await until(lambda: all(command in manager.notebook.commands for manager in managers))
