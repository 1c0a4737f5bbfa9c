"""A leader that orders certificates from pebble on loopback. A small server and subprocesses replace nodes."""

import asyncio
import ssl
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace

import aiohttp
import pytest
from aiohttp import web

from core.clock import WallClock
from core.ids import new_id
from core.model import (
    AcmeSettings,
    Certificate,
    CertificateSpec,
    LogBlock,
    LogLine,
    LogOptions,
    Secret,
    SecretSpec,
    Task,
    TaskState,
    TaskStatus,
)
from core.model.certificates import ACME
from manager.routing.certificates.acme.issuer import AcmeIssuer
from manager.routing.certificates.issuer import Issued, IssueError
from manager.routing.settings import change_router, router_of
from manager.server.leader import LeaderLoop
from manager.state.store import Transaction
from manager.workloads.jobs import JobOrchestrator
from tests.support.memory.control_world import ControlWorld
from tests.support.ports import free_port
from tests.support.servers.pebble import Pebble

Handler = Callable[[web.BaseRequest], Awaitable[web.StreamResponse | None]]


class AcmeLeader(ControlWorld):
    def __init__(self, pebble: Pebble, port: int) -> None:
        super().__init__(WallClock())
        self.pebble = pebble
        self.port = port
        self.pending_routes: set[str] = set()
        self.job_runs: list[tuple[str, ...]] = []
        self.on_validation: Callable[[], Awaitable[object]] | None = None
        """Called before the router responds to the authority."""
        self._output: dict[str, bytes] = {}
        self.replace_leader()

    def replace_leader(self) -> None:
        """Forget everything that is not stored."""
        self.issuer = AcmeIssuer(
            self.store, self.replicator, self.clock, self.control, lambda: self.pending_routes, self.port
        )

    @property
    def settings(self) -> AcmeSettings:
        return router_of(self.store).spec.acme

    async def configure(self, settings: AcmeSettings | None = None, **values: object) -> None:
        acme = replace(settings or self.settings, **values)
        await self.change(lambda tx: change_router(tx, spec=replace(router_of(tx).spec, acme=acme)))

    async def use_dns_job(self, script: str, **values: object) -> None:
        await self.configure(dns_image="busybox", dns_command=("busybox", "sh", "-c", script, "job"), **values)

    async def add_secret(self, name: str, data: str) -> None:
        await self.control.create_object(Secret(spec=SecretSpec(name, data=data.encode())), name.encode())

    def certificate(self, name: str) -> Certificate:
        found = self.store.named(Certificate, name)
        assert found is not None
        return found

    async def set(self, name: str, **values: object) -> None:
        def write(tx: Transaction) -> None:
            if tx.named(Certificate, name) is None:
                tx.create(Certificate(new_id(), spec=CertificateSpec(name, issuer=ACME), is_used=True))
            tx.change(tx.named(Certificate, name), **values)

        await self.change(write)

    async def issue(self, name: str) -> Issued:
        await self.set(name)
        issued = await self.issuer.issue(self.certificate(name))
        await self.set(name, order=None)
        return issued

    async def failure(self, name: str) -> IssueError:
        with pytest.raises(IssueError) as raised:
            await self.issue(name)
        return raised.value

    async def respond(self, request: web.BaseRequest) -> web.Response:
        """Respond to a challenge as a router does."""
        if self.on_validation and "pebble" in request.headers["User-Agent"].lower():
            await self.on_validation()
        account = router_of(self.store).acme_account
        return web.Response(text=f"{request.path.rpartition('/')[2]}.{account and account.thumbprint}")

    async def run_jobs(self) -> None:
        """Run each new task's command on this machine."""
        async with asyncio.TaskGroup() as group:
            while True:
                for task in list(self.store.tasks()):
                    if task.id not in self._output:
                        self._output[task.id] = b""
                        group.create_task(self._run(task))
                await asyncio.sleep(0.02)

    async def _run(self, task: Task) -> None:
        container = task.spec.container
        self.job_runs.append(container.args)
        process = await asyncio.create_subprocess_exec(
            *container.command, *container.args, stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.STDOUT
        )
        try:
            self._output[task.id], _ = await process.communicate()
        finally:
            if process.returncode is None:
                process.kill()
                await process.wait()
        failed = TaskStatus(state=TaskState.FAILED, err=f"task: non-zero exit ({process.returncode})")
        status = failed if process.returncode else TaskStatus(state=TaskState.COMPLETE)
        await self.change(lambda tx: (stored := tx.task(task.id)) and tx.change(stored, status=status))

    async def _logs(self, _: object, task_ids: Sequence[str], __: LogOptions) -> AsyncGenerator[LogBlock]:
        yield LogBlock.of([LogLine(data=self._output[task_id]) for task_id in task_ids])


@asynccontextmanager
async def in_background(work: Awaitable[object]) -> AsyncIterator[None]:
    task = asyncio.ensure_future(work)
    try:
        yield
    finally:
        task.cancel()
        await asyncio.wait([task])
        if not task.cancelled():
            task.result()


@asynccontextmanager
async def serving(handler: Handler, address: str, port: int, tls: ssl.SSLContext | None = None) -> AsyncIterator[None]:
    runner = web.ServerRunner(web.Server(handler), shutdown_timeout=0.01)
    await runner.setup()
    try:
        await web.TCPSite(runner, address, port, ssl_context=tls).start()
        yield
    finally:
        await runner.cleanup()


@asynccontextmanager
async def acme_leader(pebble: Pebble, port: int) -> AsyncIterator[AcmeLeader]:
    """Run a leader with consent, whose router responds at 127.0.0.1:`port`."""
    leader = AcmeLeader(pebble, port)
    await leader.create_cluster()
    await leader.configure(pebble.settings)
    loop = LeaderLoop(leader.store, leader.replicator, leader.clock, lambda: [JobOrchestrator(new_id)])
    async with serving(leader.respond, "127.0.0.1", port), in_background(loop.run()), in_background(leader.run_jobs()):
        yield leader


@asynccontextmanager
async def behind_proxy(leader: AcmeLeader) -> AsyncIterator[dict[str, Handler]]:
    """Make the leader reach pebble through a proxy. Yield the handlers that replace pebble's, by path prefix.

    The proxy adds what this pebble lacks: rate limits, outages, and renewal information at /ari. If a handler returns
    None, pebble gets the request.
    """
    pebble, port, handlers = leader.pebble, free_port(), {}
    client = ssl.create_default_context(cafile=pebble.server_certificate)

    async def forward(request: web.BaseRequest) -> web.StreamResponse:
        for prefix, handler in handlers.items():
            if request.path.startswith(prefix) and (response := await handler(request)) is not None:
                return response
        url, body = f"https://127.0.0.1:{pebble.port}{request.path}", await request.read()
        async with session.request(request.method, url, headers=request.headers, data=body or None, ssl=client) as got:
            if request.path == "/dir":
                return web.json_response({**await got.json(), "renewalInfo": f"https://127.0.0.1:{port}/ari"})
            headers = [(key, value) for key, value in got.headers.items() if key != "Transfer-Encoding"]
            return web.Response(status=got.status, headers=headers, body=await got.read())

    async with AsyncExitStack() as stack:
        session = await stack.enter_async_context(aiohttp.ClientSession())
        await stack.enter_async_context(serving(forward, "127.0.0.1", port, pebble.server_context))
        directory = f"https://127.0.0.1:{port}/dir"
        await leader.configure(directory=directory, accepted_directory=directory)
        yield handlers
