"""Invitations, tokens, revocation, and the gateway's limits."""

import asyncio
import json
import stat
from contextlib import closing, suppress
from dataclasses import replace

import aiohttp
import pytest

from core.codec import dump
from core.errors import Unavailable
from core.model import User
from pyswarm.client.connection import Client
from pyswarm.client.gateway.dialer import Dialer
from pyswarm.client.gateway.tunnel import GatewayTunnel
from pyswarm.common.gateway import INTERNAL_NAME, parse_link
from pyswarm.daemon.access import logins
from pyswarm.gateway import limits, server
from tests.support.gateway import HOST, RunningGateway


async def invited(pyswarm, *words: str):
    return parse_link((await pyswarm("user", *words)).stdout)


async def test_invitation_works_once_and_gives_a_private_token(gateway: RunningGateway, pyswarm, laptop) -> None:
    link = await invited(pyswarm, "add", "ana", "--grant", "deployer:shop", "--grant", "viewer:blog")
    other = await laptop()
    refused = await other.run("login", link.text)
    assert (refused.exit, link.secret in refused.stderr, "command line" in refused.stderr) == (1, False, True)
    assert "another cluster" in (await other.run("login", stdin=replace(link, root="0" * 64).text)).stderr
    ana = await laptop(link)
    assert (await ana("whoami")).stdout.startswith("ana (deployer of shop, viewer of blog), until")
    assert "was used or revoked" in (await other.run("login", stdin=link.text)).stderr
    (file,) = ana.home.rglob("*.login")
    token = parse_link(json.loads(file.read_text())["Link"]).secret
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    shown = (await ana("context", "inspect")).stdout + (await pyswarm("user", "inspect", "ana")).stdout
    assert token[4:] not in shown + repr(dump(gateway.cluster.store.named(User, "ana")))
    assert (await pyswarm("user", "ls")).lines[1] == "ana deployer:shop,viewer:blog token 1"
    await ana("logout")
    assert (gateway.cluster.store.named(User, "ana").tokens, file.exists()) == ((), False)


async def test_token_in_a_variable_works_until_it_is_revoked(gateway: RunningGateway, pyswarm, laptop) -> None:
    await pyswarm("user", "add", "ci", "--grant", "deployer:shop", "--no-invitation")
    job, variables = await laptop(), {"PYSWARM_TOKEN": (await invited(pyswarm, "token", "ci")).text}
    create = ("connect", "--", "docker", "secret", "create", "shop_key", "-")
    assert (await job.run(*create, stdin="x", environment=variables)).exit == 0
    token_id = (await pyswarm("user", "inspect", "-f", "{{(index .Tokens 0).ID}}", "ci")).stdout.strip()
    await pyswarm("user", "revoke", "ci", token_id)
    assert "revoked" in (await job.run("service", "ls", environment=variables)).stderr
    assert "ci could read these secrets: shop_key" in (await pyswarm("user", "rm", "ci")).stderr


async def test_own_invitation_ends_with_its_parent(gateway: RunningGateway, laptop) -> None:
    session = await gateway.session(await gateway.add_user("ana", "viewer:shop"))
    link = parse_link((await (await session.post("/pyswarm/me/invitations")).json())["Link"])
    second = await laptop(link)
    parent, child = gateway.cluster.store.named(User, "ana").tokens
    assert child.expires_at - parent.expires_at < 10**9
    assert (await session.delete("/pyswarm/me")).status == 204
    assert "revoked" in (await second.run("whoami")).stderr


@pytest.mark.parametrize(
    "words",
    ["user rm ana", "user revoke ana", "user update --grant-rm viewer:shop ana", "gateway disable", "no quorum"],
)
async def test_open_stream_ends_with_the_rights(gateway: RunningGateway, pyswarm, monkeypatch, words: str) -> None:
    monkeypatch.setattr(logins, "NO_LEADER_SECONDS", 1.0 if words == "no quorum" else 60.0)
    session = await gateway.session(await gateway.add_user("ana", "viewer:shop"))
    other = await gateway.session(await gateway.add_user("bo", "viewer:shop"))
    async with session.get("/pyswarm/watch?follow=1") as ended, other.get("/pyswarm/watch?follow=1") as kept:
        if words == "no quorum":
            gateway.cluster.error = Unavailable("no leader")
        else:
            await pyswarm(*words.split())
        with pytest.raises(aiohttp.ClientPayloadError):
            await ended.read()
        if words.startswith("user"):
            await kept.content.readline()
            await pyswarm("secret", "create", "shop_key", "-", stdin="x")
            assert b"secret" in await kept.content.readline()
        else:
            assert (await session.get("/services")).status == 503


@pytest.mark.parametrize(
    ("words", "reason"),
    [("team update shop --allow-rm global", "team shop has lost the exception global"), ("user rm ana", "revoked")],
)
async def test_stream_outlives_more_rights_and_names_a_lost_one(gateway, pyswarm, words: str, reason: str) -> None:
    link = await gateway.add_user("ana", "viewer:shop")
    session = await gateway.session(link)
    with closing(Client(GatewayTunnel(Dialer(link)))) as client:
        events = await asyncio.to_thread(client.open_stream, "/events", {"filters": {"type": ["secret"]}})
        async with session.get("/pyswarm/watch?follow=1") as state:
            await pyswarm("team", "update", "shop", "--max-memory=24G", "--allow=global", "--stacks=eu")
            with pytest.raises(aiohttp.ClientPayloadError):  # it lacks the tasks of the new stack
                await state.read()
        await pyswarm("secret", "create", "shop_key", "-", stdin="x")
        assert b"shop_key" in await asyncio.to_thread(next, events)
        await pyswarm(*words.split())
        with pytest.raises(Unavailable, match=f"closed your connections, because .*{reason}"):
            await asyncio.to_thread(list, events)


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("user add ana --grant owner:shop", "write viewer:TEAM"),
        ("user add ana --grant viewer:shops", "there is no team"),
        ("user add a/b --grant admin", "invalid user name"),
        ("user token nobody", "not found"),
        ("gateway enable *.example.com", "one host name"),
        ("gateway enable ops.test --port 7947", "in use"),
        ("cert rm @root", "gateway"),
        ("service create -d --name web --route ops.test:80 busybox", "belongs to the gateway"),
    ],
)
async def test_bad_input_is_refused(gateway: RunningGateway, pyswarm, words: str, message: str) -> None:
    result = await pyswarm.run(*words.split())
    assert (result.exit != 0, message in result.stderr) == (True, True), result.stderr


async def test_port_forward_ends_with_its_login(gateway: RunningGateway, pyswarm, laptop) -> None:
    await gateway.cluster.run("web")
    ana = await laptop(await gateway.add_user("ana", "admin"))
    async with ana.on_a_terminal("port-forward", "web", ":80") as terminal:
        await terminal.shows("Ctrl+C")
        host, port = terminal.text.split()[0].split(":")
        await pyswarm("user", "rm", "ana")
        while "revoked" not in terminal.text:  # an attempt may use a connection that the manager is just closing
            with suppress(ConnectionError):
                _, writer = await asyncio.open_connection(host, int(port))
                writer.close()
            await asyncio.sleep(0.5)
        assert await terminal.ended() == 1


async def connection(gateway: RunningGateway):
    return await asyncio.open_connection("127.0.0.1", gateway.link.port, ssl=gateway.tls, server_hostname=INTERNAL_NAME)


async def status_of(gateway: RunningGateway, request: bytes) -> int:
    """Return the status of the response, or 0 if the gateway closes the connection."""
    reader, writer = await connection(gateway)
    writer.write(request)
    try:
        return int((await reader.readline())[9:12] or 0)
    except ConnectionError:
        return 0
    finally:
        writer.transport.abort()


def head(line: str, *headers: str, host: str = HOST) -> bytes:
    return "\r\n".join((f"{line} HTTP/1.1", f"Host: {host}", *headers, "", "")).encode()


async def test_failed_logins_of_an_address_are_limited(gateway: RunningGateway, laptop, node) -> None:
    wrong = head("GET /connect", "Upgrade: pyswarm", "Authorization: Bearer pst_" + "0" * 64)
    assert [await status_of(gateway, wrong) for _ in range(limits.MOST_FAILURES + 1)][-2:] == [401, 429]
    ana = await laptop(await gateway.add_user("ana", "viewer:shop", is_invitation=True))
    assert (await ana("whoami")).stdout.startswith("ana ")
    ended = replace(gateway.link, secret="pst_" + "0" * 64)
    refusal = (await ana.run("whoami", environment={"PYSWARM_TOKEN": ended.text})).stderr
    assert ("revoked" in refusal, "TCP port" in refusal) == (True, False)
    assert len((node.audit_folder / "failures.jsonl").read_text().splitlines()) == limits.MOST_FAILURES
    failures = limits.Failures()
    for number in range(limits.MOST_FAILURES):
        failures.add(f"2001:db8::{number:x}", 0)
    assert (failures.blocks("2001:db8::ffff", 59), failures.blocks("2001:db8::1", 60)) == (True, False)
    assert not failures.blocks("2001:db8:1::1", 0)


async def test_connections_and_bodies_are_limited(gateway: RunningGateway, monkeypatch) -> None:
    large = head("POST /login/invitation", "Content-Length: 100000") + b" " * 100_000
    reader, writer = await connection(gateway)
    writer.write(large)
    assert b" 413 " in await reader.readuntil(b"\r\n\r\n")
    assert b"/login/invitation can have at most 64KiB" in await reader.read(200)
    writer.transport.abort()
    assert await status_of(gateway, head("GET /", host="other.test")) == 403
    assert await status_of(gateway, head("POST /login/invitation", "Origin: https://other.test")) == 403
    monkeypatch.setattr(server, "REQUEST_SECONDS", 2.0)
    monkeypatch.setattr(server, "MOST_PER_ADDRESS", 1)
    await asyncio.sleep(0.5)
    silent, _writer = await connection(gateway)
    with pytest.raises(ConnectionError):
        await connection(gateway)
    assert await silent.read() == b""


async def test_client_that_leaves_without_a_request_does_no_harm(gateway: RunningGateway, monkeypatch, caplog) -> None:
    monkeypatch.setattr(server, "REQUEST_SECONDS", 1.0)
    _, writer = await connection(gateway)
    writer.close()
    await asyncio.sleep(1.5)
    monkeypatch.undo()
    assert (await status_of(gateway, head("GET /root.pem")), caplog.records) == (200, [])
