"""The audit trail, on the daemon's socket and through the gateway."""

import asyncio
import json
import os
import pwd
from collections.abc import AsyncIterator
from functools import partial

import aiohttp
import grpc
import pytest
from structlog.dev import ConsoleRenderer
from structlog.testing import capture_logs

from core.errors import Unavailable
from core.ids import new_id
from core.model import Role
from identity.access import AccessInterceptor
from manager.streams.node_streams import Streams
from proto.streams_pb2 import AuditRequest, StreamInvitation
from proto.streams_pb2_grpc import add_StreamsServicer_to_server
from pyswarm.common.gateway import ADDRESS_HEADER
from pyswarm.daemon.http import audit_files
from tests.support.data.certificates import Issuer
from tests.support.gateway import RunningGateway, audit_lines, gateway_for
from tests.support.waiting import eventually
from worker.streams import StreamServer

BASE = "http://daemon/v1.41"
ME = pwd.getpwuid(os.getuid()).pw_name
WEB = {"Name": "shop_web", "TaskTemplate": {"ContainerSpec": {"Image": "busybox", "Env": ["KEY=s3cret"]}}}


@pytest.fixture
async def gateway(node, cluster) -> AsyncIterator[RunningGateway]:
    async with gateway_for(node) as gateway:
        await gateway.add_team("shop")
        yield gateway


async def send(session: aiohttp.ClientSession, call: str, body: object = None, **options) -> int:
    method, path = call.split()
    async with session.request(method, BASE + path, json=body, **options) as response:
        await response.read()
        return response.status


async def test_trail_lasts_from_the_first_team_to_the_last(node, cluster, session) -> None:
    assert await send(session, "POST /services/create", {**WEB, "Name": "web"}) == 201
    assert await send(session, "POST /pyswarm/teams/create", {"Name": "No Name"}) == 400
    assert not node.audit_folder.exists()
    assert await send(session, "POST /pyswarm/teams/create", {"Name": "shop", "Stacks": ["shop"]}) == 201
    assert await send(session, "DELETE /pyswarm/teams/shop") == 204
    assert await send(session, "DELETE /services/web") == 200
    assert audit_lines(node) == [(ME, "team create", "shop", "ok"), (ME, "team remove", "shop", "ok")]
    assert [path.stat().st_mode & 0o777 for path in (node.audit_folder, *node.audit_folder.iterdir())] == [0o700, 0o600]


async def test_changes_of_a_user_have_names_but_no_values(node, gateway) -> None:
    link = await gateway.add_user("ana", "deployer:shop")
    ana, store = await gateway.session(link), gateway.cluster.store
    with capture_logs() as logs:
        assert await send(ana, "POST /networks/create", {"Name": "shop_net", "Driver": "overlay"}) == 201
        spec = {**WEB, "TaskTemplate": {**WEB["TaskTemplate"], "Networks": [{"Target": "shop_net"}]}}
        assert await send(ana, "POST /services/create", spec) == 201
        service = store.service_by_name("shop_web")
        spec = json.loads(json.dumps(spec).replace("s3cret", "s3cret2")) | {"Mode": {"Replicated": {"Replicas": 2}}}
        assert await send(ana, f"POST /services/{service.id}/update?version={service.meta.version}", spec) == 200
        assert await send(ana, "POST /secrets/create?token=s3cret", {"Name": "shop_key", "Data": "s3cret00"}) == 201
        assert await send(ana, f"DELETE /secrets/{store.secret_by_name('shop_key').id}") == 204
        assert await send(ana, "DELETE /secrets/shop_key") == 404
    assert audit_lines(node, "Action", "Object", "Status", "Fields") == [
        ("network create", "shop_net", 201, []),
        ("service create", "shop_web", 201, []),
        ("service update", "shop_web", 200, ["task.container.env", "replicas"]),
        ("secret create", "shop_key", 201, []),
        ("secret remove", "shop_key", 204, []),
        ("secret remove", "shop_key", 404, []),
    ]
    token_id = (await (await ana.get("/pyswarm/me")).json())["TokenID"]
    assert set(audit_lines(node, "User", "TokenID", "Address", "Stack")) == {("ana", token_id, "127.0.0.1", "shop")}
    assert [line["user"] for line in logs if line["event"] == "audit"] == ["ana"] * 6
    assert [line["user"] for line in logs if line["event"] == "a user changes a service"] == ["ana"] * 2
    written = repr(logs) + "".join(path.read_text() for path in node.audit_folder.iterdir())
    assert "s3cret" not in written
    assert link.secret not in written
    assert store.service_by_name("shop_web").changed_by == "ana through the gateway of vm"


async def test_refusals_are_recorded_also_of_reads_and_dry_runs(node, gateway) -> None:
    viewer = await gateway.session(await gateway.add_user("vic", "viewer:shop"))
    assert await send(viewer, "GET /services") == 200
    for call in ("POST /services/create", "POST /pyswarm/stacks/shop/releases?dryRun=1", "GET /pyswarm/audit"):
        assert await send(viewer, call, WEB) == 403
    assert audit_lines(node) == [
        ("vic", "service create", "shop_web", "refused"),
        ("vic", "stack dry-run", "shop", "refused"),
        ("vic", "audit read", "", "refused"),
    ]


async def test_refused_dry_run_is_recorded_as_the_change_that_it_prepares(node, gateway) -> None:
    ana = await gateway.session(await gateway.add_user("ana", "deployer:shop"))
    for intent in ("remove", "deploy", "rollback", "run", "unknown"):
        assert await send(ana, f"POST /pyswarm/stacks/blog/releases?dryRun=1&intent={intent}", {}) == 403
    actions = ("stack remove", "stack deploy", "stack rollback", "run", "stack dry-run")
    assert audit_lines(node) == [("ana", action, "blog", "refused") for action in actions]


async def test_intent_neither_records_an_allowed_dry_run_nor_renames_a_change(node, gateway, session) -> None:
    body = {"Services": [{"Spec": {**WEB, "Name": "blog_web", "Labels": {"com.docker.stack.namespace": "blog"}}}]}
    assert await send(session, "POST /pyswarm/stacks/blog/releases?dryRun=1&intent=remove", body) == 200
    assert await send(session, "POST /pyswarm/stacks/blog/releases?intent=remove", body) == 201
    assert audit_lines(node, "Action", "Result") == [("stack deploy", "ok")]


async def test_of_successful_reads_only_keys_and_backups_are_recorded(node, gateway, session) -> None:
    spec, in_stack = (
        {**WEB, "Name": "web"},
        {**WEB, "Name": "blog_web", "Labels": {"com.docker.stack.namespace": "blog"}},
    )
    assert await send(session, "GET /services") == 200
    assert await send(session, "POST /pyswarm/services/check", [spec]) == 200
    assert await send(session, "POST /pyswarm/services/dry-run", spec) == 200
    assert await send(session, "POST /pyswarm/stacks/blog/releases?dryRun=1", {"Services": [{"Spec": in_stack}]}) == 200
    assert await send(session, "POST /pyswarm/blobs/missing", {"Digests": []}) == 200
    assert await send(session, "POST /pyswarm/images/prune", {"DryRun": True}) == 200
    assert audit_lines(node) == []
    assert await send(session, "GET /swarm/unlockkey") == 200
    assert await send(session, "GET /pyswarm/backup", headers={"X-Pyswarm-Passphrase": "czNjcmV0" * 4}) == 200
    assert await send(session, "POST /services/create?dryRun=1", spec, headers={ADDRESS_HEADER: "192.0.2.1"}) == 201
    assert audit_lines(node, "User", "Address", "Action") == [
        (ME, "socket", action) for action in ("swarm unlockkey", "backup", "service create")
    ]


async def test_logins_are_recorded_but_not_each_connection(node, gateway) -> None:
    invitation = await gateway.add_user("ana", "admin", is_invitation=True)
    connector, address = aiohttp.UnixConnector(str(gateway.socket_path)), {ADDRESS_HEADER: "192.0.2.7"}
    async with aiohttp.ClientSession(connector=connector, headers=address) as client:
        body = {"Invitation": invitation.secret}
        login = await (await client.post(f"{BASE}/pyswarm/login/invitation", json=body)).json()
        assert await send(client, "POST /pyswarm/login/invitation", body) == 401
        assert await send(client, "POST /pyswarm/login", headers={"Authorization": "Bearer wrong"}) == 401
        assert await send(client, "POST /pyswarm/login", headers={"Authorization": f"Bearer {login['Token']}"}) == 200
        assert await send(client, "DELETE /pyswarm/me") == 204
    assert audit_lines(node, "User", "TokenID", "Action", "Result") == [
        ("ana", login["TokenID"], "login invitation", "ok"),
        ("", "", "login invitation", "refused"),
        ("", "", "login", "refused"),
        ("ana", login["TokenID"], "logout", "ok"),
    ]
    assert set(audit_lines(node, "Address")) == {("192.0.2.7",)}


async def test_stream_is_recorded_once_when_it_begins(node, gateway, session, socket_path) -> None:
    await gateway.cluster.run("web")
    (task,) = gateway.cluster.tasks.values()
    reader, writer = await asyncio.open_unix_connection(socket_path)
    writer.write(b"POST /containers/web.1/attach HTTP/1.1\r\nHost: d\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n")
    assert b" 101 " in await reader.readuntil(b"\r\n\r\n")
    assert audit_lines(node) == [(ME, "attach", task.name, "ok")]
    writer.write_eof()
    await reader.read()
    writer.close()
    await send(session, "POST /containers/web.1/exec", {"Cmd": ["sh", "s3cret"]})
    for call in (f"POST /exec/{'e' * 64}/resize?h=1&w=1", "HEAD /containers/web.1/archive?path=/s3cret"):
        await send(session, call)
    await send(session, "GET /containers/web.1/%61rchive?path=/s3cret")
    assert audit_lines(node, "Action", "Object") == [(action, task.name) for action in ("attach", "exec", "copy")]


async def test_change_is_recorded_with_its_result_if_the_client_has_gone(node, gateway, session, monkeypatch) -> None:
    await gateway.cluster.run("web")
    control, reached, released = gateway.cluster.control, asyncio.Event(), asyncio.Event()
    remove = control.remove_service

    async def slow_remove(*arguments, **options) -> None:
        reached.set()
        await released.wait()
        await remove(*arguments, **options)

    monkeypatch.setattr(control, "remove_service", slow_remove)
    call = asyncio.create_task(send(session, "DELETE /services/web"))
    await reached.wait()
    call.cancel()
    await asyncio.sleep(0.1)
    released.set()
    assert await eventually("the line", lambda: audit_lines(node)) == [(ME, "service remove", "web", "ok")]


async def test_text_of_a_user_stays_text(node, gateway, session, pyswarm) -> None:
    link = await gateway.add_user("ana", "admin")
    for name in ('x\n{"User":"ana"}\t\x1b[2J\x9b\u202e\ud800', link.text, "long" * 10_000):
        assert await send(session, "POST /secrets/create", {"Name": name}) == 400
    assert await send(session, "POST /a%0A%1B[2J/b%0A%1B") == 404
    for template in ("table", "json", "{{.Action}} {{.Object}} {{.Stack}}"):
        shown = (await pyswarm("audit", "--format", template)).stdout
        assert len(shown.splitlines()) == 4 + (template == "table")
        assert all(line.isascii() and line.isprintable() and len(line) < 800 for line in shown.splitlines())
        assert link.secret[:16] not in shown


async def test_daemons_log_gets_one_line(gateway, session) -> None:
    with capture_logs() as logs:
        assert await send(session, "POST /secrets/create", {"Name": "forged\nline"}) == 400
    (event,) = logs
    (line,) = ConsoleRenderer(colors=False)(None, "info", event).splitlines()
    assert "action='secret create'" in line


async def test_flood_of_refusals_leaves_the_changes(node, gateway, session, monkeypatch) -> None:
    monkeypatch.setattr(audit_files, "MAX_BYTES", 1000)
    assert await send(session, "POST /services/create", {**WEB, "Name": "web"}) == 201
    viewer = await gateway.session(await gateway.add_user("vic", "viewer:shop"))
    for number in range(30):
        assert await send(viewer, f"DELETE /nodes/node-{number}") == 403
    sizes = [path.stat().st_size for path in node.audit_folder.iterdir()]
    assert (len(sizes), max(sizes) <= 1000) == (1 + audit_files.FILES, True)
    excerpt = await audit_files.read(node.audit_folder, AuditRequest(tail=99))
    first, *refused = [entry["Object"] for entry in excerpt.entries]
    assert (first, refused) == ("web", [f"node-{number}" for number in range(30 - len(refused), 30)])
    assert 9 < len(refused) < 30


async def test_torn_line_and_unwritable_folder_lose_nothing_else(node, gateway, session, pyswarm) -> None:
    node.audit_folder.write_text("")
    with capture_logs() as logs:
        assert await send(session, "POST /services/create", {**WEB, "Name": "first"}) == 201
    assert {"audit", "the audit trail cannot be written"} <= {line["event"] for line in logs}
    node.audit_folder.unlink()
    node.audit_folder.mkdir()
    (node.audit_folder / "changes.jsonl").write_bytes(b'[]\n\xff\n{"Time":"20')
    assert await send(session, "POST /services/create", {**WEB, "Name": "second"}) == 201
    shown = await pyswarm("audit", "--format", "{{.Object}}")
    assert shown.stdout == "second\n"
    assert "are left out (3 in all)" in shown.stderr


async def test_command_merges_and_filters_the_managers_and_names_the_missing(
    node, gateway, session, pyswarm, tmp_path
) -> None:
    cluster, issuer = gateway.cluster, Issuer()
    m2, _ = [await cluster.add_node(name, Role.MANAGER) for name in ("m2", "m3")]
    await cluster.add_node("w1")
    server = StreamServer(
        issuer.credentials(m2.id).channel, {"audit": partial(audit_files.serve_audit, tmp_path / "m2")}
    )

    async def invite(node_id: str, stream_id: str, ticket: bytes, addr: str) -> None:
        if node_id != m2.id:
            raise Unavailable("the node is down")
        server.accept(StreamInvitation(id=stream_id, ticket=ticket, addr=f"127.0.0.1:{port}"))

    async def objects(*flags: str) -> list[str]:
        result = await pyswarm.run("audit", "--format", "{{.Object}}", *flags)
        assert result.exit == 1
        assert result.stderr.endswith("the lines of the manager m3 are missing: the node is down\n")
        assert ("older lines" in result.stderr) == ("--tail" in flags)
        assert "damaged lines of the manager m2 are left out (1 in all)" in result.stderr
        return result.stdout.split()

    streams, listener = (
        Streams(cluster.store, invite, ""),
        grpc.aio.server(interceptors=[AccessInterceptor(lambda *_: None)]),
    )
    add_StreamsServicer_to_server(streams, listener)
    port = listener.add_secure_port("127.0.0.1:0", issuer.credentials(new_id(), Role.MANAGER).server_credentials())
    node.streams, own = lambda: streams, node.audit_folder
    ana = await gateway.session(await gateway.add_user("ana", "admin"))
    for folder, client, name in ((own, session, "shop_a"), (tmp_path / "m2", ana, "shop_b"), (own, ana, "shopping_c")):
        node.audit_folder = folder
        assert await send(client, "POST /configs/create", {"Name": name, "Data": "eA=="}) == 201
    (tmp_path / "m2/failures.jsonl").write_bytes(bytes(20))
    await listener.start()
    try:
        assert await objects() == ["shop_a", "shop_b", "shopping_c"]
        assert await objects("--user", "ana") == await objects("--tail", "2") == ["shop_b", "shopping_c"]
        assert await objects("--stack", "shop") == ["shop_a", "shop_b"]
        assert await objects("--object", "shop_b", "--since", "1h") == ["shop_b"]
        assert await objects("--until", "1h") == []
        assert await objects("--since", "2999-01-01T00:00:00Z") == []
    finally:
        await server.close()
        await listener.stop(0)
