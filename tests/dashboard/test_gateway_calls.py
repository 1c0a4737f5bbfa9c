"""The requests and WebSockets of the gateway's dashboard, without a browser."""

import asyncio
import json
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import aiohttp
import pytest
from aiohttp import WSMsgType

from core.model import User
from pyswarm.dashboard.views.buttons import fingerprint
from pyswarm.gateway.daemon import UserSocket
from pyswarm.gateway.limits import Failures
from tests.dashboard.gateways import EXEC_ID, PASSWORD, SHELL, Caller, Hosted, Loopback, run_hosted, view_where
from tests.support.commands.pyswarm_cli import COMMAND, PyswarmCli
from tests.support.ports import free_port
from tests.support.waiting import eventually

CALLS = ("/plan", "/change", "/me", "/logout", "/invitation", "/exec")
SOCKETS = ("/live", "/exec/stream")


@pytest.fixture
async def hosted(tmp_path: Path) -> AsyncIterator[Hosted]:
    async with run_hosted(tmp_path) as hosted:
        yield hosted


@pytest.fixture
async def caller(hosted: Hosted) -> AsyncIterator[Caller]:
    connector = aiohttp.TCPConnector(ssl=hosted.gateway.tls, resolver=Loopback())
    async with aiohttp.ClientSession(hosted.base, connector=connector) as session:
        yield Caller(hosted, session)


async def test_calls_need_a_token_and_the_own_origin(hosted: Hosted, caller: Caller):
    token = await caller.token("root", "admin")
    invitation = (await hosted.gateway.add_user("new", "admin", is_invitation=True)).secret
    foreign = ("https://other.test", hosted.base.replace("https", "http"), "https://ops.test", "null")
    for path in CALLS:
        for wrong in ("", "pst_" + "0" * 64, invitation):
            assert (await caller.post(path, wrong, Cookie=f"key={token}"))[0] == 401, path
        for origin in foreign:
            assert (await caller.post(path, token, Origin=origin))[0] == 403, path
    for path in SOCKETS:
        for wrong in (invitation, f"{token}\r\nX: y"):
            assert await (await caller.open(path, wrong)).receive_json() == {"refused": True}
        for origin in (*foreign, None):
            with pytest.raises(aiohttp.WSServerHandshakeError, match="403"):
                await caller.session.ws_connect(path, origin=origin)


async def test_only_the_terminal_allows_inline_styles(caller: Caller):
    for path in ("/", "/service/shop_web", "/static/terminal.html", "/terminal/shop_web"):
        async with caller.session.get(path) as got:
            policy = got.headers["Content-Security-Policy"]
        assert ("unsafe" in policy or "blob:" in policy) == (path == "/terminal/shop_web")
        assert "frame-ancestors 'none'" in policy


async def test_daemon_refuses_changes_and_terminals_beyond_the_role(hosted: Hosted, caller: Caller):
    cluster = hosted.gateway.cluster

    async def change(link: Any, path: str, action: str, command: str) -> int:
        async with (await hosted.gateway.session(link)).get(path) as got:
            item = await got.json()
        shown = fingerprint(item) if got.ok else ""
        body = {"collection": path.split("/")[1], "id": item.get("ID", path.split("/")[2]), "shown": shown}
        return (
            await caller.post("/change", link.secret, {**body, "action": action, "value": "2", "command": command})
        )[0]

    scale = ("/services/shop_web", "scale", "pyswarm service scale shop_web=2")
    viewer = await hosted.gateway.add_user("vic", "viewer:shop", "deployer:blog")
    stranger = await hosted.gateway.add_user("bob", "deployer:blog")
    for link, status in ((viewer, 403), (stranger, 404)):
        assert await change(link, *scale) == status
        assert (await caller.post("/exec", link.secret, SHELL))[0] == status
    assert await change(viewer, *scale[:2], "another command") == 403
    deployer = await hosted.gateway.add_user("ana", "deployer:shop")
    (node,) = cluster.nodes.values()
    assert (
        await change(deployer, f"/nodes/{node.id}", "activate", "pyswarm node update --availability active vm") == 403
    )
    assert await change(deployer, *scale[:2], "another command") == 400
    assert cluster.store.service_by_name("shop_web").spec.replicas == 1
    assert not [call for call in hosted.engine.asked if "exec" in call]
    assert await change(deployer, *scale) == 200
    assert cluster.store.service_by_name("shop_web").spec.replicas == 2


async def test_open_tab_follows_the_users_role(hosted: Hosted, caller: Caller):
    cluster = hosted.gateway.cluster
    tab = await caller.open("/live", await caller.token("ana", "deployer:shop"), page="/service/shop_web")
    shell = (await view_where(tab, lambda view: "heading" in view))["heading"]["actions"]["buttons"][0]
    assert shell["command"] == "pyswarm exec shop_web"

    async def grant(*grants: str) -> None:
        user = cluster.store.named(User, "ana")
        await cluster.write(lambda tx: tx.change(user, spec=replace(user.spec, grants=grants)))

    await grant("viewer:shop")
    await view_where(tab, lambda view: view["heading"]["actions"] is None)
    await grant("viewer:blog")
    await view_where(tab, lambda view: "heading" not in view)


async def test_terminal_passes_input_output_and_sizes(hosted: Hosted, caller: Caller):
    token = await caller.token("root", "admin")
    for wrong in ([0, 80], [24], "24x80", [24, 10**6], None):
        assert (await caller.post("/exec", token, {**SHELL, "size": wrong}))[0] == 400
    shell = await caller.shell(token)
    for text in ('{"size": [0, 0]}', "[" * 3000, "nonsense", '{"size": [40, 120]}'):
        await shell.send_str(text)
    await shell.send_bytes(b"ls \xff\r")
    assert await shell.receive_bytes() == b"LS \xff\r"
    sizes = [call.partition("?")[2] for call in hosted.engine.asked if f"/exec/{EXEC_ID}/resize" in call]
    assert sizes == ["h=30&w=100", "h=40&w=120"]
    await shell.close()
    await eventually("the engine's stream ends", lambda: not hosted.engine.open)

    shell = await caller.shell(token)
    (stream,) = await eventually("the shell runs", lambda: hosted.engine.echoes)
    stream.write(b"bye")
    stream.close()
    assert await shell.receive_bytes() == b"bye"
    assert (await shell.receive()).type is WSMsgType.CLOSE
    unknown = await caller.open("/exec/stream", await caller.token("vic", "viewer:shop"), id=EXEC_ID, size=[24, 80])
    assert "may only view" in (await unknown.receive_json())["error"]


async def test_removed_user_loses_tabs_and_terminals_with_few_failed_logins(
    hosted: Hosted, caller: Caller, monkeypatch: pytest.MonkeyPatch
):
    failures, token = [], await caller.token("root", "admin")
    monkeypatch.setattr(Failures, "add", lambda *arguments: failures.append(arguments))
    tabs = [await caller.open("/live", token, page="/") for _ in range(4)]
    for tab in tabs:
        await view_where(tab, lambda view: "shop_web" in json.dumps(view))
    shell = await caller.shell(token)
    await eventually("the shell runs", lambda: hosted.engine.open)
    await hosted.remove_user("root")
    assert await (await caller.open("/live", token)).receive_json() == {"refused": True}
    assert (await shell.receive()).type is WSMsgType.CLOSE
    for tab in tabs:
        assert [message.json() async for message in tab][-1] == {"refused": True}
    await asyncio.sleep(2)  # the follower would retry each second
    assert len(failures) < 8


async def test_sessions_are_limited_and_released_when_idle(caller: Caller, monkeypatch: pytest.MonkeyPatch):
    for name, value in {"MOST_SESSIONS": 2, "MOST_OF_USER": 1, "MOST_USES": 2, "IDLE_SECONDS": 0.2}.items():
        monkeypatch.setattr(f"pyswarm.dashboard.hosted.{name}", value)
    sockets, start = [], UserSocket.start
    monkeypatch.setattr(UserSocket, "start", lambda self: sockets.append(Path(self.path)) or start(self))
    ana, bob, eve = [await caller.token(name, "viewer:shop") for name in ("ana", "bob", "eve")]
    invitation = (await caller.post("/invitation", ana))[1]["Link"].rpartition(",")[2]
    second = (await caller.post("/login/invitation", "", {"Invitation": invitation}))[1]["Token"]

    async def refusal(token: str) -> str:
        return (await (await caller.open("/live", token)).receive_json())["error"]

    tabs = await asyncio.gather(*(caller.open("/live", token) for token in (ana, ana)))
    assert ["view" in await tab.receive_json() for tab in tabs] == [True, True]
    assert "2 visible tabs" in await refusal(ana)
    assert "ana uses the dashboard in 1 browsers" in await refusal(second)
    tabs.append(await caller.open("/live", bob))
    await tabs[-1].receive_json()
    assert "2 browsers use this dashboard" in await refusal(eve)
    assert (await caller.post("/me", eve))[0] == 429
    await eventually("each session has one socket", lambda: sum(path.exists() for path in sockets) == 2)
    for tab in tabs:
        await tab.close()
    await eventually("the sockets are removed", lambda: not any(path.exists() for path in sockets))
    assert (await caller.post("/me", eve))[1]["User"] == "eve"


async def test_command_prints_a_link_unless_it_has_a_port(hosted: Hosted, caller: Caller, tmp_path: Path):
    link = await hosted.gateway.add_user("ana", "viewer:shop")
    environment = {"PYSWARM_TOKEN": link.text, "PYSWARM_HOST": "", "HOME": str(tmp_path)}
    printed = (await PyswarmCli(tmp_path / "none").run("dashboard", environment=environment)).stdout
    assert printed.startswith(f"{hosted.base}/#")
    body = {"Invitation": printed.strip().rpartition(",")[2]}
    assert [(await caller.post("/login/invitation", "", body))[0] for _ in range(2)] == [200, 401]
    arguments = ("dashboard", "--port", port := str(free_port()))
    process = await asyncio.create_subprocess_exec(*COMMAND, *arguments, env=environment, stdout=-1)
    try:
        assert (await process.stdout.readline()).decode().startswith(f"http://127.0.0.1:{port}/#")
    finally:
        process.terminate()
        await process.wait()


async def test_local_dashboard_has_the_role_of_its_login_and_ends_with_it(hosted: Hosted, tmp_path: Path):
    cluster = hosted.gateway.cluster
    link = await hosted.gateway.add_user("ana", "deployer:shop")
    environment = {"PYSWARM_TOKEN": link.text, "PYSWARM_HOST": "", "HOME": str(tmp_path)}
    arguments = ("dashboard", "--port", str(free_port()))
    process = await asyncio.create_subprocess_exec(*COMMAND, *arguments, env=environment, stdout=-1, stderr=-1)
    try:
        base, _, token = (await process.stdout.readline()).decode().strip().partition("/#")
        async with aiohttp.ClientSession(base) as browser, asyncio.timeout(60):
            key = (await (await browser.post("/session", json={"token": token})).json())["key"]
            tab = await browser.ws_connect("/live", origin=base)
            await tab.send_json({"key": key, "page": "/service/shop_web/settings?values=shown"})
            await view_where(tab, lambda view: PASSWORD in json.dumps(view))

            user = cluster.store.named(User, "ana")
            await cluster.write(lambda tx: tx.change(user, spec=replace(user.spec, grants=("viewer:shop",))))
            view = await view_where(tab, lambda view: view["heading"]["actions"] is None)
            assert PASSWORD not in json.dumps(view)

            await hosted.remove_user("ana")
            assert [message.json() async for message in tab][-1] == {"refused": True}
            _, error = await process.communicate()
        assert (process.returncode, "the dashboard has ended with its login" in error.decode()) == (1, True)
    finally:
        if process.returncode is None:
            process.terminate()
        await process.wait()
