"""Commands that wait go on while the daemon is away, whichever of their requests it interrupts."""

import asyncio
from pathlib import Path

import pytest

from pyswarm.cli.output.progress import Console
from pyswarm.client import retry
from pyswarm.client.connection import Client
from pyswarm.client.deployment.options import DeployOptions
from pyswarm.client.deployment.release_waiting import ReleaseWait
from pyswarm.client.deployment.service_waiting import wait_until_converged
from pyswarm.client.errors import CannotConnect, OperationFailed
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.servers.api_server import serve

FILE = "services: {web: {image: app, deploy: {update_config: {monitor: 1ms}, placement: {constraints: [%s]}}}}"
DEPLOY = ("stack", "deploy", "--resolve-image=never", "-c")


class Interrupted(Client):
    """The first request for each path fails."""

    def __init__(self, path: Path) -> None:
        super().__init__(f"unix://{path}")
        self.seen: set[str] = set()

    def _call(self, method, path, *arguments):
        if path not in self.seen:
            self.seen.add(path)
            raise CannotConnect("the daemon restarts")
        return super()._call(method, path, *arguments)


async def test_deploy_says_that_it_waits_for_the_daemon_and_then_succeeds(node, cluster, socket_path, tmp_path):
    (tmp_path / "shop.yml").write_text(FILE % "node.hostname==late")
    pyswarm = PyswarmCli(socket_path)
    first = serve(node, socket_path)
    await first.__aenter__()
    async with pyswarm.on_a_terminal(*DEPLOY, str(tmp_path / "shop.yml"), "--timeout=5m", "shop") as terminal:
        try:
            await terminal.shows("0 out of 1")
        finally:
            await first.__aexit__(None, None, None)
        await terminal.shows("Waiting for the daemon: Cannot connect")
        await cluster.add_node("late")
        async with serve(node, socket_path):
            assert await terminal.ended() == 0
    assert "converged" in terminal.text


async def test_each_request_for_a_service_outlasts_the_short_limit(
    cluster, pyswarm, socket_path, tmp_path, monkeypatch
):
    monkeypatch.setattr(retry, "SHORT_TIMEOUT", 0)
    (tmp_path / "shop.yml").write_text(FILE % "node.role==manager")
    await pyswarm(*DEPLOY, str(tmp_path / "shop.yml"), "--detach", "shop")
    client = Interrupted(socket_path)
    before = await asyncio.to_thread(Client(client.host).get, "/services/shop_web")
    await asyncio.to_thread(wait_until_converged, client, before, "shop_web", Console())
    assert "/pyswarm/services/shop_web/findings" in client.seen


async def test_failed_deployment_gives_its_reasons_after_a_restart(cluster, pyswarm, socket_path, tmp_path):
    (tmp_path / "shop.yml").write_text(FILE % "node.hostname==none")
    await pyswarm(*DEPLOY, str(tmp_path / "shop.yml"), "--detach", "shop")
    client = Interrupted(socket_path)
    release = await asyncio.to_thread(Client(client.host).get, "/pyswarm/stacks/shop/releases/1")
    wait = ReleaseWait(client, "shop", {}, DeployOptions(wait=True, timeout=1), Console())
    with pytest.raises(OperationFailed, match="shop did not come up"):
        await asyncio.to_thread(wait.until_end, release)
    assert "/pyswarm/services/shop_web/explain" in client.seen
