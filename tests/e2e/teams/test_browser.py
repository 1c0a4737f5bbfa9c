"""The gateway's dashboard in Chromium, with a trusted certificate and the real xterm.js from npm's registry."""

import base64
import json
import os
import re
import socket
import ssl
from collections.abc import AsyncIterator
from contextlib import suppress
from pathlib import Path

import aiohttp
import pytest
from playwright.async_api import Browser, Page, expect

from pyswarm.client.terminal_files import packed
from pyswarm.common.socket_path import DEFAULT_SOCKET
from pyswarm.dashboard.views.buttons import fingerprint
from tests.support.lab.cluster import Cluster
from tests.support.servers.browser import TIMEOUT, Visit, start_browser, trust, visit
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.programs("certutil"), pytest.mark.timeout(1200)]
expect.set_options(timeout=TIMEOUT)
BASE = "https://ops.test:2376"
COMPOSE = b"""
services:
  web:
    image: busybox
    command: sleep 1d
    stop_grace_period: 0s
    deploy: {mode: global}
  app:
    image: busybox
    command: sleep 1d
    stop_grace_period: 0s
"""
POST = """([path, body]) => fetch(path, {
  method: "POST",
  headers: {"Content-Type": "application/json", Authorization: `Bearer ${localStorage.getItem("key")}`},
  body: JSON.stringify(body),
}).then(response => response.status)"""


@pytest.fixture(scope="module")
def cluster(team_cluster: Cluster) -> Cluster:
    """The lab's hosts do not reach npm, so this process downloads the terminal."""
    terminal = base64.b64encode(packed(None)).decode()
    team_cluster.api("m1").post("/pyswarm/gateway/update", {"Terminal": terminal})
    team_cluster.pyswarm("m1", "team", "create", "shop", "--allow", "global")
    team_cluster.pyswarm("m1", "stack", "deploy", "-c", "-", "shop", input=COMPOSE)
    return team_cluster


@pytest.fixture
async def browser(cluster: Cluster, tmp_path: Path) -> AsyncIterator[Browser]:
    """A browser that trusts the cluster's root, and finds `ops.test` on m2."""
    root, address = tmp_path / "root.pem", cluster.host("m2").address
    root.write_text(cluster.pyswarm("m1", "cert", "root"))
    trust(tmp_path, root)

    def is_trusted() -> bool:
        with suppress(ssl.SSLError), socket.create_connection((address, 2376), 10) as connection:
            ssl.create_default_context(cafile=root).wrap_socket(connection, server_hostname="ops.test").close()
            return True
        return False

    wait_for("the gateway has its certificate", is_trusted)
    flags = ("--no-proxy-server", f"--host-resolver-rules=MAP ops.test {address}")
    async with start_browser(*flags, environment={"PATH": os.environ["PATH"], "HOME": str(tmp_path)}) as browser:
        yield browser


async def log_in(cluster: Cluster, tab: Visit, user: str, grant: str) -> None:
    output = cluster.host("m1").run("pyswarm", "user", "add", user, "--grant", grant).stdout.decode()
    await tab.page.goto(output.strip())
    await tab.shows("shop_web")


async def enter(terminal: Page, command: str, expected: str) -> str:
    """Type a command on an empty screen, and return the part of the output that matches `expected`."""
    rows, pattern = terminal.locator(".xterm-rows"), re.compile(expected)
    await expect(rows).to_contain_text("#")
    await terminal.keyboard.insert_text(f"clear; {command}")
    await terminal.keyboard.press("Enter")
    await expect(rows).to_contain_text(pattern)
    return pattern.search(await rows.text_content())[0]


async def test_deployer_scales_and_viewer_and_other_websites_are_refused(cluster: Cluster, browser: Browser):
    async with visit(browser) as deployer, visit(browser) as viewer:
        await log_in(cluster, deployer, "ana", "deployer:shop")
        page = deployer.page
        await page.goto(f"{BASE}/service/shop_app")
        await page.get_by_role("button", name="Scale").click()
        await page.get_by_role("spinbutton").fill("2")
        await deployer.shows("pyswarm service scale shop_app=2")
        async with page.expect_request("**/change") as sent:
            await page.get_by_role("dialog").get_by_role("button", name="Scale", exact=True).click()
        await expect(page.locator(".heading")).to_contain_text("2/2")
        assert deployer.problems == []

        await log_in(cluster, viewer, "vic", "viewer:shop")
        change = {**(await sent.value).post_data_json, "value": "3", "command": "pyswarm service scale shop_app=3"}
        # pyswarm's client turns 0.0 into 0, which has another fingerprint.
        service = cluster.host("m1").run("curl", "-s", "--unix-socket", DEFAULT_SOCKET, "http://m1/services/shop_app")
        change["shown"] = fingerprint(json.loads(service.stdout))
        shell = {"target": "shop_web", "size": [24, 80]}
        for path, body in (("/change", change), ("/exec", shell)):
            assert await viewer.page.evaluate(POST, [path, body]) == 403, path

        token = await page.evaluate("localStorage.getItem('key')")
    tls = ssl.create_default_context(cadata=cluster.pyswarm("m1", "cert", "root"))
    async with aiohttp.ClientSession(f"https://{cluster.host('m2').address}:2376") as session:
        for origin, status, replicas in (("https://other.test", 403, 2), (BASE, 200, 3)):
            headers = {"Authorization": f"Bearer {token}", "Host": "ops.test:2376", "Origin": origin}
            async with session.post(
                "/change", json=change, headers=headers, ssl=tls, server_hostname="ops.test"
            ) as got:
                assert got.status == status, await got.text()
            assert cluster.api("m1").get("/services/shop_app")["Spec"]["Mode"]["Replicated"]["Replicas"] == replicas


@pytest.mark.parametrize("node", ["m2", "m3", "w1"], ids=["own-node", "other-node", "native-node"])
async def test_terminal_follows_the_window_and_ends_with_its_user(cluster: Cluster, browser: Browser, node: str):
    task = next(task for task in cluster.running("shop_web") if task["NodeID"] == cluster.nodes()[node]["ID"])
    async with visit(browser, viewport={"width": 800, "height": 400}) as tab:
        await log_in(cluster, tab, f"on-{node}", "deployer:shop")
        await tab.page.goto(f"{BASE}/task/{task['ID']}")
        async with tab.context.expect_page() as opened:
            await tab.page.get_by_role("button", name="Shell").click()
        shell = Visit(tab.context, await opened.value)
        terminal = shell.page
        await enter(terminal, "echo $(hostname)-ü", task["Status"]["ContainerStatus"]["ContainerID"][:12] + "-ü")
        small = await enter(terminal, "echo A $(stty size) A", r"A \d+ \d+ A")
        rows = terminal.locator(".xterm-rows > div")
        await expect(rows).to_have_count(int(small.split()[1]))
        await terminal.set_viewport_size({"width": 1200, "height": 700})
        await expect(rows).not_to_have_count(int(small.split()[1]))
        large = await enter(terminal, "echo B $(stty size) B", r"B \d+ \d+ B")
        await expect(rows).to_have_count(int(large.split()[1]))
        assert int(large.split()[2]) > int(small.split()[2])
        assert shell.problems == []

        cluster.pyswarm("m1", "user", "rm", f"on-{node}")
        await shell.shows("The shell has ended")
        await tab.shows("Log in to pyswarm")
    wait_for(
        "the shell ends", lambda: "sh" not in cluster.pyswarm("m1", "exec", task["ID"], "ps", "-o", "comm").split()
    )
