"""The gateway needs no file of Python or pyswarm after it has dropped its rights."""

import asyncio
import re
import socket
import sys
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import aiohttp

from manager.routing.certificates.internal import issue_leaf
from pyswarm.common.manual import manual_files
from pyswarm.daemon.access import process
from pyswarm.dashboard.views import pages, service, stacks, task
from tests.dashboard.gateways import Caller, Hosted, Loopback, run_hosted, view_where
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.gateway import HOST
from tests.support.ports import free_port
from tests.support.processes import gateway_without_files

STACK = """
services:
  job:
    image: busybox
    volumes: [data:/data]
    deploy: {labels: {pyswarm.cron: "0 3 * * *", pyswarm.cron.timezone: Europe/Berlin}}
volumes:
  data:
"""


@asynccontextmanager
async def gateway_process(hosted: Hosted, refused: list[str]) -> AsyncIterator[Caller]:
    """Run the gateway's program on a port of its own. At the end, add the reads that have failed to `refused`.

    The first request does not wait for the program's start.
    """
    port = free_port()
    listener = process._listen(port)
    ours, theirs = socket.socketpair()
    command = (sys.executable, "-P", gateway_without_files.__file__, str(listener.fileno()), hosted.gateway.socket_path)
    with ours, theirs:
        program = await asyncio.create_subprocess_exec(
            *command, stdin=theirs, stdout=asyncio.subprocess.PIPE, pass_fds=[listener.fileno()]
        )
        listener.close()
        ours.sendall(settings_line(hosted))
        connector = aiohttp.TCPConnector(ssl=hosted.gateway.tls, resolver=Loopback())
        try:
            async with aiohttp.ClientSession(f"https://{HOST}:{port}", connector=connector) as session:
                link = replace(hosted.gateway.link, port=port)
                yield Caller(replace(hosted, gateway=replace(hosted.gateway, link=link)), session)
        finally:
            ours.close()
            output, _ = await program.communicate()
            refused += output.decode().splitlines()
            print(*refused, sep="\n")


def settings_line(hosted: Hosted) -> bytes:
    """Return what the daemon sends to the gateway once the certificate for browsers is issued."""
    settings = process._read_settings(hosted.node)
    public = issue_leaf(HOST, settings.root, time.time_ns())
    return process._settings_line(replace(settings, public=public.key + public.chain))


def addresses(hosted: Hosted) -> list[str]:
    """Return the address of each list, and of each tab of some objects."""
    cluster = hosted.gateway.cluster
    tabs = {*service.TABS, *stacks.TABS, *task.TABS, "releases/1"}
    references = {
        "service": ["shop_web", "cron_job"],
        "stack": ["cron"],
        "volume": ["cron_data"],
        "node": [*cluster.nodes],
        "network": ["cron_default"],
        "task": [*cluster.tasks][:1],
    }
    objects = [f"/{kind}/{ref}/{tab}" for kind in pages._OBJECTS for ref in references.get(kind, ["x"]) for tab in tabs]
    return ["/", *(f"/{name}" for name in pages._LISTS), *objects]


async def test_pages_calls_and_the_manual_need_no_file(tmp_path: Path) -> None:
    refused: list[str] = []
    async with run_hosted(tmp_path) as hosted, gateway_process(hosted, refused) as caller:
        link = await hosted.gateway.add_user("root", "admin")
        api = await hosted.gateway.session(link)
        (tmp_path / "compose.yaml").write_text(STACK)
        deploy = ("stack", "deploy", "--detach", "--resolve-image=never", "-c", str(tmp_path / "compose.yaml"), "cron")
        await PyswarmCli(Path(api.connector.path))(*deploy)

        manual = [f"/{name}" for name in manual_files() if name.endswith((".md", ".svg"))]
        for path in ("/", "/static/style.css", "/root.pem", *manual):
            async with caller.session.get(path) as response:
                assert response.status == 200, path
        for address in addresses(hosted):
            async with await caller.open("/live", link.secret, page=address) as tab:
                view = await view_where(tab, lambda view: "lost" in view or view["parts"] != [{"kind": "loading"}])
                assert "lost" not in view, address
        async with await caller.open("/live", link.secret, page="/service/cron_job") as tab:
            await view_where(tab, lambda view: ":00:00 UTC" in str(view))
        for path in ("/me", "/invitation"):
            assert (await caller.post(path, link.secret))[0] == 200, path
        assert (await caller.post("/me", "wrong"))[0] == 401
        async with await caller.shell(link.secret) as shell:
            await shell.send_bytes(b"ls\r")
            assert await shell.receive_bytes() == b"LS\r"
    assert [line for line in refused if not re.search("tzdata|Europe/Berlin", line)] == []  # times are in UTC then
