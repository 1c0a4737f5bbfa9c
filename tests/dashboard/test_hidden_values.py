"""What is hidden from a viewer, or by `--read-only`, is in no response of the API and on no page.

Each hidden place of a stack has a marker with its own name. The routes and pages come from the product's tables.
"""

import json
import re
from collections.abc import AsyncGenerator, AsyncIterator, Iterable
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import aiohttp
import pytest

from core.docker.log_frames import STDERR
from core.ids import new_id
from core.model import Hook, Release, Task, TaskState, TaskStatus, Team, TeamSpec
from manager.rules.tasks import is_live
from manager.state.store import STORED
from proto.streams_pb2 import StreamFrame, StreamRequest
from pyswarm.daemon.access.app import OWN_ROUTES
from pyswarm.daemon.access.roles import TEAM_ROUTES
from pyswarm.daemon.api.endpoints import ROUTES
from pyswarm.daemon.node_api import InitRequest
from pyswarm.dashboard.daemon import Daemon
from pyswarm.dashboard.follow import Follower
from pyswarm.dashboard.views import pages, service, stacks, task
from pyswarm.dashboard.views.parts import Context
from tests.api.gateway.calls import call
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.fakes.fake_engine import FakeEngine
from tests.support.fakes.fake_executor import FakeExecutor, Script
from tests.support.fakes.fake_node import FakeNode
from tests.support.gateway import RunningGateway, gateway_for
from tests.support.servers.api_server import serve
from tests.support.waiting import eventually
from worker.engine_calls.facts import serve_facts
from worker.engine_calls.local_engine import LocalEngine
from worker.executor.execs import ExecState
from worker.executor.hooks import HookError, Hooks
from worker.tasks.task_manager import TaskManager

STACK = """
services:
  web:
    image: busybox
    entrypoint: [/bin/MARK_entrypoint]
    command: [MARK_command, --password=MARK_argument]
    environment: {PASSWORD: MARK_variable}
    healthcheck: {test: [CMD, MARK_check, -pMARK_check_argument]}
    post_start: [{command: [MARK_post_start], environment: {KEY: MARK_hook_variable}}]
    pre_stop: [{command: "login MARK_pre_stop"}]
    logging: {driver: fluentd, options: {fluentd-address: MARK_log_option}}
    labels: {api.token: MARK_container_label}
    networks: {back: {driver_opts: {key: MARK_endpoint_option}}}
    volumes: [share:/share, data:/data, cache:/cache]
    secrets: [key]
    configs: [file]
    deploy:
      labels: {basicauth.users: MARK_service_label, upstream: "https://shop:MARK_url_label@db"}
volumes:
  share: {driver_opts: {type: cifs, o: "username=shop,pass=MARK_mount_password", device: //nas/MARK_device}}
  data: {labels: {pyswarm.volume.backup-before: MARK_backup_before, password: MARK_volume_label}}
  cache: {labels: {password: MARK_cache_label}}
networks:
  back: {labels: {password: MARK_network_label}}
secrets:
  key: {file: secret, labels: {password: MARK_secret_label}}
configs:
  file: {file: config, labels: {password: MARK_config_label}}
"""
ERRORS = (
    'exec: "/bin/MARK_entrypoint": stat /bin/MARK_entrypoint: no such file or directory: unknown',
    "executable file `MARK_command` not found in $PATH",
    'invalid environment variable "PASSWORD=MARK_variable"',
    "failed to initialize logging driver: dial tcp: lookup MARK_log_option: no such host",
    "failed to mount local volume: mount //nas/MARK_device:/data, data: pass=MARK_mount_password: permission denied",
    "invalid endpoint option key=MARK_endpoint_option",
)
"""As engines and runtimes word them."""
OUTPUT = 'exec: "MARK_check": unknown option -pMARK_check_argument; wrong password MARK_variable'
HOOK_OUTPUT = 'exec: "MARK_post_start": not found; MARK_variable and MARK_hook_variable are wrong'
MARKER = re.compile(r"zq[12]_\w+")
QUERY = "?stdout=1&since=1&specs=1&all=1&verbose=1&status=1&slots=1&insertDefaults=1&nodes=1&gaps=1&details=1"


def marked(text: str, version: int = 2) -> str:
    return text.replace("MARK", f"zq{version}")


class FailingExecs:
    """A container in which each command fails."""

    def __init__(self) -> None:
        self._code: int | None = None

    async def create(self, container_id: str, command: Hook) -> str:
        return "exec"

    async def start(self, exec_id: str) -> AsyncGenerator[tuple[int, bytes]]:
        self._code = 127
        yield STDERR, marked(HOOK_OUTPUT).encode()

    async def state(self, exec_id: str) -> ExecState:
        return ExecState(False, self._code)


class Shop:
    """The stack on a node whose containers are simulated. It also stands for the streams to that node."""

    def __init__(self, gateway: RunningGateway, engine: FakeEngine, folder: Path) -> None:
        self.gateway = gateway
        self.cluster = gateway.cluster
        self.socket = folder / "pyswarm.sock"
        self._engine = engine
        self._folder = folder

    @property
    def task(self) -> Task:
        return max(filter(is_live, self.cluster.tasks.values()), key=lambda item: item.meta.created_at)

    async def deploy(self, version: int) -> None:
        for name in ("secret", "config"):
            (self._folder / name).write_text(marked(f"MARK_{name}", version))
        file = self._folder / "compose.yaml"
        file.write_text(marked(STACK, version))
        await PyswarmCli(self.socket)("stack", "deploy", "--detach", "--resolve-image=never", "-c", str(file), "shop")

    async def hook_error(self) -> str:
        container = self.task.spec.container
        hooks = Hooks(FailingExecs(), self._folder / "hooks")
        with pytest.raises(HookError) as raised:
            await hooks.run(self.task, "container", "post_start", container.run_options.post_start, ())
        return str(raised.value)

    async def fail(self, error: str) -> None:
        """Let the agent's task manager meet the error at the task's start, and store the status that it reports."""
        task = self.task
        manager = self._manager(task, Script(start_error=error))
        manager.start()
        manager.connect()
        await eventually("the task fails", lambda: manager.status.state is TaskState.FAILED)
        await manager.close()
        await self.cluster.write(lambda tx: tx.change(self.cluster.tasks[task.id], status=manager.status))

    def _manager(self, task: Task, script: Script) -> TaskManager:
        controller = FakeExecutor(script=lambda _: script).controller(task)
        return TaskManager(task, TaskStatus(state=TaskState.ASSIGNED), controller, self.cluster.clock, lambda *_: None)

    @asynccontextmanager
    async def open(self, node_id: str, request: StreamRequest) -> AsyncIterator[Response]:
        response = Response()
        if request.HasField("facts"):
            task = self.cluster.tasks[request.facts.task_id]
            health = {"FailingStreak": 1, "Status": "healthy", "Log": [{"ExitCode": 1, "Output": marked(OUTPUT)}]}
            self._engine.responses[f"/containers/{task.name}/json"] = {
                "State": {"Running": True, "Health": health},
                "Config": {"Healthcheck": {"Test": task.spec.container.health_check.test}},
            }
            engine = LocalEngine(self._engine.url)
            await serve_facts(engine, None, lambda: [self._manager(task, Script())], request.facts, response)
        yield response


class Response:
    def __init__(self) -> None:
        self._frame = StreamFrame()

    async def send(self, frame: StreamFrame) -> None:
        self._frame = frame

    async def receive(self) -> StreamFrame:
        return self._frame


@pytest.fixture
async def shop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Shop]:
    """Deploy two versions. Tasks of the second fail to start, and the last one runs with a failing health check."""
    monkeypatch.setattr("pyswarm.daemon.api.handlers.events.time_ns", lambda: 2 * 10**18)
    node = FakeNode()
    node.audit_folder = tmp_path / "audit"
    await node.init(InitRequest())
    async with FakeEngine(tmp_path / "engine.sock").serving() as engine, gateway_for(node) as gateway:
        node.engine_url = engine.url
        shop = Shop(gateway, engine, tmp_path)
        node.streams = lambda: shop
        async with serve(node, shop.socket):
            await shop.deploy(1)
            await shop.deploy(2)
            for error in (await shop.hook_error(), marked("; ".join(ERRORS))):
                await shop.fail(error)
            # A team's policy refuses the options of drivers, but they must stay hidden if it ever allows some.
            team = Team(new_id(), spec=TeamSpec("shop", stacks=("shop",)))
            await shop.cluster.write(lambda tx: tx.create(team))
            yield shop


def references(shop: Shop) -> set[str]:
    """Return the names of all objects, and the ids of tasks."""
    store = shop.cluster.store
    names = {stored.shown_name(item) for kind, stored in STORED.items() for item in store.all(kind)}
    return {name for name in names if name.startswith("shop_")} | {"shop", "vm", *shop.cluster.tasks}


async def responses(session: aiohttp.ClientSession, refs: Iterable[str]) -> dict[str, str]:
    """Return the response of each GET route for each reference, by its path."""
    patterns = {path for method, path, _ in (*ROUTES, *TEAM_ROUTES, *OWN_ROUTES) if method == "GET"}
    numbered = {path.replace("{number}", number) for path in patterns for number in "12"}
    found = {}
    for path in {re.sub(r"\{[^}]*\}", ref, path) for path in numbered for ref in refs}:
        until = "&until=1999999999" if path == "/events" else ""
        _, found[path] = await call(session, "GET", path + QUERY + until)
    return found


async def views(shop: Shop, socket: str, is_read_only: bool = False, has_login: bool = False) -> dict[str, str]:
    """Return the view of each page with all values requested, by its address."""
    daemon = Daemon(socket)
    follower = Follower(daemon)
    if has_login:
        await follower.read_login()
    found = {}
    async with follower.watching():
        cluster = follower.cluster
        await eventually("the state is read", lambda: cluster.is_complete)
        tabs = {*service.TABS, *stacks.TABS, *task.TABS, "releases/1", "releases/2"}
        refs = references(shop) | cluster.nodes.keys() | cluster.networks.keys()
        objects = [f"{kind}/{ref}/{tab}" for kind in pages._OBJECTS for ref in refs for tab in tabs]
        for address in ("", *pages._LISTS, *objects):
            page = pages.read_page(f"/{address}?values=shown&q=shop")
            for _ in range(2):  # the findings decide which explanations the page needs
                await follower.responses.read(set(pages.reads_for(page, cluster)) - cluster.responses.keys())
            view = pages.view_of(Context(page, cluster, shop.cluster.clock.now() / 1e9, is_read_only=is_read_only))
            found[address] = json.dumps(view)
    await follower.stop()
    await daemon.close()
    return found


def places(texts: dict[str, str]) -> dict[str, str]:
    """Return an address for each marker that the texts have."""
    return {marker: address for address, text in texts.items() for marker in MARKER.findall(text)}


def check_failures_are_shown(texts: dict[str, str]) -> None:
    shown = " ".join(texts.values())
    for reason in ("no such file or directory", "permission denied", "exit code 127", "wrong password"):
        assert reason in shown


async def test_viewer_gets_no_hidden_value_from_any_route(shop: Shop):
    deployer = await shop.gateway.session(await shop.gateway.add_user("ana", "deployer:shop"))
    of_deployer = " ".join(places(await responses(deployer, ["shop_web"])))
    assert [place for place in re.findall(r"MARK(\w+)", STACK) if place not in of_deployer] == []
    viewer = await shop.gateway.session(await shop.gateway.add_user("vic", "viewer:shop"))
    seen = await responses(viewer, references(shop))
    assert not places(seen)
    check_failures_are_shown(seen)


async def test_viewer_gets_no_hidden_value_on_any_page(shop: Shop):
    viewer = await shop.gateway.session(await shop.gateway.add_user("vic", "viewer:shop"))
    seen = await views(shop, viewer.connector.path, has_login=True)
    assert not places(seen)
    check_failures_are_shown(seen)


async def test_read_only_dashboard_has_no_hidden_value_on_any_page(shop: Shop):
    assert {"zq1_variable", "zq2_command"} <= places(await views(shop, str(shop.socket))).keys()
    seen = await views(shop, str(shop.socket), is_read_only=True)
    assert not places(seen)
    check_failures_are_shown(seen)


async def test_output_of_a_failed_smoke_test_reaches_only_those_who_may_read_the_logs(tmp_path: Path, monkeypatch):
    monkeypatch.setattr("pyswarm.daemon.api.handlers.events.time_ns", lambda: 2 * 10**18)
    node, file, output = FakeNode(), tmp_path / "compose.yaml", marked("MARK_output")
    node.audit_folder = tmp_path / "audit"
    await node.init(InitRequest())
    smoke = {"image": "curl", "depends_on": ["web"], "x-smoke-test": True}
    file.write_text(json.dumps({"services": {"web": {"image": "app"}, "smoke": smoke}}))
    async with gateway_for(node) as gateway, serve(node, tmp_path / "pyswarm.sock"):
        shop, store = Shop(gateway, None, tmp_path), node.cluster.store
        for team in ("shop", "blog"):
            await gateway.add_team(team)
        await PyswarmCli(shop.socket)("stack", "deploy", "--detach", "--resolve-image=never", f"-c{file}", "shop")
        running = ("shop_smoke", TaskState.RUNNING)
        await eventually("the test runs", lambda: (shop.task.service_name, shop.task.status.state) == running)
        test_id = shop.task.id
        status = replace(shop.task.status, state=TaskState.FAILED, err="task: non-zero exit (22)", output=output)
        await shop.cluster.write(lambda tx: tx.change(shop.task, status=status))
        await eventually("the release has failed", lambda: any(release.cause for release in store.all(Release)))
        for name, grant, expected in (("vic", "viewer:shop", {output}), ("bo", "deployer:blog", set())):
            user = await gateway.session(await gateway.add_user(name, grant))
            assert places(await responses(user, ("shop", "shop_smoke", test_id))).keys() == expected
            assert places(await views(shop, user.connector.path, has_login=True)).keys() == expected
