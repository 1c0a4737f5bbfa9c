"""Breaks the service `shop_web` of a cluster in memory, as agents and nodes would report it."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from typing import Any

import aiohttp

from core.clock import SECOND
from core.model import ContainerStatus, LogLine, Protocol, Service, Task, TaskState, TaskStatus
from manager.rules.tasks import is_live
from manager.state.store import Transaction
from proto.streams_pb2 import ContainerFacts, HealthResult, ListeningSocket, StreamFrame, StreamRequest
from pyswarm.dashboard.views.pages import read_page, reads_for, view_of
from pyswarm.dashboard.views.parts import Context
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.data import dashboard_data
from tests.support.memory.agent_codes import with_code
from tests.support.memory.memory_cluster import MemoryCluster

NAME = "shop_web"
_STACK = "com.docker.stack.namespace=shop"
Json = Any
EXIT = "task: non-zero exit"
CHECK = ["CMD-SHELL", "curl -f localhost"]
REFUSED = HealthResult(exit_code=7, output="connection refused\n")
PUBLISHED = ("--publish", "8080:80")


class Breakage:
    """Also replaces the manager's streams: all nodes answer with `facts`, or raise it if it is an error."""

    def __init__(self, cluster: MemoryCluster, pyswarm: PyswarmCli) -> None:
        self.cluster = cluster
        self.pyswarm = pyswarm
        self.facts: ContainerFacts | Exception = ContainerFacts(is_running=True)
        self.limit: TaskState | None = None
        """If set, tasks stay in this state."""
        self.error = ""
        """The error of tasks that stay in the state `limit`."""
        self.failing_image = ""
        """Tasks with this image fail at their first start."""
        self._report = cluster.agents._report
        cluster.agents._report = self._report_broken

    @property
    def service(self) -> Service:
        return self.cluster.store.service_by_name(NAME)

    async def create(self, *flags: str, name: str = NAME) -> None:
        own = ("--name", name, "--label", _STACK, "--container-label", _STACK)
        own += () if "replicated-job" in flags else ("--update-monitor", "1ms")
        await self.pyswarm("service", "create", "--detach", "--no-resolve-image", *own, *flags, "app")

    async def fail(
        self, error: str, times: int = 1, after: int = 0, state: TaskState = TaskState.FAILED, exit_code: int = 0
    ) -> None:
        """End the service's live task with `error` when it has run for `after` seconds. Repeat this `times` times."""
        for _ in range(times):
            self.wait(after)
            (task,) = filter(is_live, self.cluster.store.tasks_of_service(self.service.id))
            await self.cluster.write(lambda tx, task=task: self._end(tx, task, state, error, after, exit_code))

    def wait(self, seconds: int) -> None:
        self.cluster.clock.advance(seconds * SECOND)

    async def change_node(self, hostname: str, **fields: Any) -> None:
        (node,) = (node for node in self.cluster.nodes.values() if node.description.hostname == hostname)
        await self.cluster.write(lambda tx: tx.update(replace(node, **fields)))

    @asynccontextmanager
    async def open(self, node_id: str, request: StreamRequest) -> AsyncIterator[Breakage]:
        yield self

    async def receive(self) -> StreamFrame:
        if isinstance(self.facts, Exception):
            raise self.facts
        return StreamFrame(facts=self.facts)

    def _end(
        self, tx: Transaction, task: Task, state: TaskState, error: str, after: int = 0, exit_code: int = 0
    ) -> None:
        now = self.cluster.clock.now()
        container = None if state is TaskState.REJECTED else ContainerStatus("c" * 64, exit_code=exit_code)
        status = TaskStatus(now, state, "started", error, container, started_at=now - after * SECOND)
        tx.update(replace(task, status=with_code(status)))
        self.cluster.lines.append(LogLine(task.service_id, task.node_id, task.id, now, data=b"cannot reach db\n"))

    def _report_broken(self, tx: Transaction, task: Task, state: TaskState, now: int) -> None:
        starts = state in (TaskState.RUNNING, TaskState.COMPLETE)
        if starts and task.spec.container.image == self.failing_image and not task.failures:
            self._end(tx, task, TaskState.FAILED, "task: non-zero exit (4)")
        elif self.limit is None or state is TaskState.SHUTDOWN:
            self._report(tx, task, state, now)
        elif task.status.state < self.limit:
            tx.update(replace(task, status=TaskStatus(now, self.limit, self.limit.name.lower(), self.error)))


Break = Callable[[Breakage], Awaitable[None]]


def created(*flags: str, limit: TaskState | None = None, **facts: Any) -> Break:
    """Create the service, and let a minute pass. `facts` are fields of ContainerFacts."""

    async def run(world: Breakage) -> None:
        world.limit, world.facts = limit, ContainerFacts(**{"is_running": True, "run_time": 60 * SECOND, **facts})
        await world.create(*flags)
        world.wait(60)

    return run


def listening(*sockets: tuple[str, int], flags: tuple[str, ...] = PUBLISHED, **facts: Any) -> Break:
    found = [ListeningSocket(protocol=Protocol.TCP, address=address, port=port) for address, port in sockets]
    return created(*flags, has_sockets=True, sockets=found, **facts)


def on_node(*flags: str, **fields: Any) -> Break:
    async def run(world: Breakage) -> None:
        await world.create(*flags)
        await world.change_node("vm", **fields)

    return run


async def get(session: aiohttp.ClientSession, path: str, **query: str) -> Json:
    async with session.get(f"http://socket{path}", params=query) as response:
        assert response.status == 200
        return await response.json()


async def dashboard(session: aiohttp.ClientSession, world: Breakage, kind: str = "problems") -> str:
    """Return the texts under "Needs attention" on the home page, or those of its parts of another kind."""
    tasks = [{**task, "Image": "app"} for task in await get(session, "/tasks")]
    cluster = dashboard_data.cluster(await get(session, "/services"), await get(session, "/nodes"), tasks)
    page, now = read_page("/"), world.cluster.clock.now() / SECOND
    for _ in range(2):  # the findings decide which explanations the page needs
        cluster.responses = {path: await get(session, path) for path in reads_for(page, cluster)}
    shown = view_of(Context(page, cluster, now))["parts"]
    parts = [inner for part in shown for inner in part.get("parts", [part])]  # with those in folds
    return texts([part.get("items", part) for part in parts if part["kind"] == kind])


def texts(shown: Json) -> str:
    if isinstance(shown, dict):
        return f"`{shown['code']}`" if "code" in shown else texts(list(shown.values()))
    return " ".join(map(texts, shown)) if isinstance(shown, list) else str(shown)
