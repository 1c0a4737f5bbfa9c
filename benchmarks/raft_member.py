"""Runs pyswarm's Raft log in three processes. Like etcd, they accept the message PutRequest over gRPC."""

import json
import multiprocessing
import secrets
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from multiprocessing.process import BaseProcess
from pathlib import Path
from typing import Any

import grpc

from benchmarks.agents import Authority
from benchmarks.raft_holds import Holds
from benchmarks.raft_load import Call, Commit, Endpoint, write_for
from benchmarks.raft_machines import Machine, Pairs
from benchmarks.raft_target import HOST, MEMBERS, TIMEOUT, Target, free_port
from core.errors import PyswarmError, Unavailable
from core.event_loop import run_on_event_loop
from core.ids import new_id
from core.interpreter import tune_interpreter
from core.logs import configure
from core.model import Role
from core.transport.rpc import abort
from identity.channels import SERVER_OPTIONS, listen
from identity.model import MANAGER_NAME
from identity.root import create_root
from proto.raft_pb2_grpc import add_RaftServicer_to_server
from raft import RaftNode, Timing, open_member

_SERVICE = "benchmark.Log"

Context = grpc.aio.ServicerContext[Any, Any]


@dataclass(frozen=True)
class Settings:
    folder: Path
    addr: str
    first_member: str
    """The address of the member that forms the cluster."""
    node_id: str
    authority: Authority
    timing: Timing
    machine: Callable[[], Machine]
    watched: bool
    """Whether to measure how long the event loop and the Raft thread are blocked. This costs time."""


class PyswarmLog(Target):
    name = "pyswarm"

    def __init__(
        self,
        folder: Path,
        timing: Timing | None = None,
        machine: Callable[[], Machine] = Pairs,
        watched: bool = False,
    ) -> None:
        folder.mkdir(mode=0o700)
        root, root_key = create_root(time.time_ns())
        authority = Authority(new_id(), root, root_key)
        bundle = authority.credentials(new_id(), Role.MANAGER).bundle
        addrs = [f"{HOST}:{free_port()}" for _ in MEMBERS]
        self._settings = [
            Settings(folder / f"m{number}", addr, addrs[0], new_id(), authority, timing or Timing(), machine, watched)
            for number, addr in enumerate(addrs)
        ]
        self._endpoints = [Endpoint(addr, f"/{_SERVICE}/Put", bundle, MANAGER_NAME) for addr in addrs]
        self._processes: dict[int, BaseProcess] = {}

    async def form(self) -> None:
        self.start(0)
        await self.leader()
        for member in MEMBERS[1:]:
            self.start(member)
        await self.settle()

    def endpoint(self, member: int) -> Endpoint:
        return self._endpoints[member]

    async def status(self, member: int) -> tuple[bool, int]:
        leads, applied, _ = json.loads(await self.ask(member, f"/{_SERVICE}/Status"))
        return leads, applied

    async def count(self, member: int) -> int:
        """Return the number of objects in a member's state machine."""
        count: int = json.loads(await self.ask(member, f"/{_SERVICE}/Status"))[2]
        return count

    async def holds(self, member: int) -> dict[str, float]:
        """Return the longest blocking times (ms) of the event loop and the Raft thread since the last call."""
        holds: dict[str, float] = json.loads(await self.ask(member, f"/{_SERVICE}/Holds"))
        return holds

    async def write_inside(self, member: int, callers: int, seconds: float) -> Sequence[Commit]:
        """Let callers in the member's process write, as a manager's do. Raises Unavailable if a write fails."""
        async with self.endpoint(member).channel() as channel:
            call: Call = channel.unary_unary(f"/{_SERVICE}/WriteInside")
            try:
                response = await call(json.dumps([seconds, callers]).encode(), timeout=TIMEOUT)
            except grpc.aio.AioRpcError as error:
                raise Unavailable(str(error.details())) from None
        return [(asked, answered) for asked, answered in json.loads(response)]

    def snapshot_time(self, member: int) -> int:
        """Return the time of a member's latest snapshot in nanoseconds, or 0 if there is none."""
        path = self._settings[member].folder / "snapshot"
        return path.stat().st_mtime_ns if path.exists() else 0

    def start(self, member: int) -> None:
        process = multiprocessing.get_context("spawn").Process(target=_run, args=(self._settings[member],), daemon=True)
        process.start()
        self._processes[member] = process

    def pid(self, member: int) -> int:
        return self._processes[member].pid or 0

    def kill(self, member: int) -> None:
        process = self._processes.pop(member)
        process.kill()
        process.join()

    def stop(self) -> None:
        for member in tuple(self._processes):
            self.kill(member)


def _run(settings: Settings) -> None:
    configure(level="error")
    tune_interpreter()
    run_on_event_loop(_serve(settings))


async def _serve(settings: Settings) -> None:
    credentials = settings.authority.credentials(settings.node_id, Role.MANAGER)
    machine, bootstrap = settings.machine(), settings.addr == settings.first_member
    node = open_member(
        settings.folder, settings.addr, credentials, machine, bootstrap=bootstrap, timing=settings.timing
    )
    server = grpc.aio.server(options=list(SERVER_OPTIONS))
    add_RaftServicer_to_server(node.servicer, server)
    holds = Holds(node) if settings.watched else None
    server.add_generic_rpc_handlers((_handler(node, machine, holds),))
    listen(server, settings.addr, credentials.server_credentials())
    await server.start()
    await node.start()
    if not node.joined:
        await node.join(settings.first_member)
    await node.ended()


def _handler(node: RaftNode, machine: Machine, holds: Holds | None) -> grpc.GenericRpcHandler:
    async def put(request: bytes, context: Context) -> bytes:
        try:
            await node.propose(request, secrets.token_bytes(16))
        except PyswarmError as error:
            await abort(context, error)
        return b""

    async def write_inside(request: bytes, context: Context) -> bytes:
        seconds, callers = json.loads(request)
        commits = await write_for(seconds, callers, lambda entry: put(entry, context))
        return json.dumps(commits).encode()

    async def status(request: bytes, context: Context) -> bytes:
        return json.dumps([node.leadership.is_leader, node.applied, machine.count()]).encode()

    async def take_holds(request: bytes, context: Context) -> bytes:
        return json.dumps(holds.take() if holds else {}).encode()

    handlers: dict[str, Any] = {"Put": put, "WriteInside": write_inside, "Status": status, "Holds": take_holds}
    methods: dict[str, grpc.RpcMethodHandler[bytes, bytes]] = {
        name: grpc.unary_unary_rpc_method_handler(handler) for name, handler in handlers.items()
    }
    return grpc.method_handlers_generic_handler(_SERVICE, methods)
