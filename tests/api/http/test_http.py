"""HTTP details of the API: statuses, errors, limits, and malformed requests."""

import asyncio
import json
import re
from dataclasses import replace

import aiohttp
import pytest

from core import errors
from core.model import Role
from pyswarm.daemon.api.endpoints import NOUNS, ROUTER
from pyswarm.daemon.http.request import MAX_BODY
from pyswarm.daemon.node_api import InitRequest
from tests.support.fakes.fake_node import FakeNode

BASE = "http://docker/v1.44"
SPEC = {"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "busybox"}}}
UNTESTED = {"/_ping", "/version", "/info", "/swarm/init", "/swarm/join", "/swarm/leave", "/swarm/unlock", "/networks"}
UNTESTED |= {"/networks/{ref}/connect", "/networks/{ref}/disconnect", "/networks/prune", "/pyswarm/hazards/leave"}
UNTESTED |= {
    "/networks/{ref}",
    "/networks/create",
    "/events",
    "/secrets/create",
    "/configs/create",
    "/pyswarm/batch",
    "/pyswarm/restore",
    "/pyswarm/reconnect",
    "/pyswarm/recovery",
    "/pyswarm/recovery/plan",
}
"""Paths that `test_node_outside_a_cluster_refuses_calls_that_need_a_manager` omits. Most of them need no manager."""
PASSED_ON = tuple(f"/{noun}" for noun in NOUNS)


@pytest.fixture
async def manager(node: FakeNode) -> FakeNode:
    await node.init(InitRequest())
    return node


def paths() -> list[tuple[str, str]]:
    """Return all methods and paths, without an API version."""
    routes = [(route.method, route.resource.canonical) for route in ROUTER.routes()]
    return [(method, path) for method, path in routes if not path.startswith("/v{")]


def example(path: str) -> str:
    return "http://docker" + re.sub(r"\{.*?\}", "x", path)


async def refusal(response: aiohttp.ClientResponse) -> str:
    """Return the message of an error response.

    The docker command decodes the response only if the Content-Type is exactly `application/json`.
    """
    assert response.headers["Content-Type"] == "application/json"
    body = json.loads(await response.read())
    assert list(body) == ["message"]
    return body["message"]


@pytest.mark.parametrize("method", ["HEAD", "GET"])
@pytest.mark.parametrize("prefix", ["", "/v1.24", "/v1.41", "/v1.50"])
async def test_ping_returns_the_api_version(session, method, prefix):
    async with session.request(method, f"http://docker{prefix}/_ping") as response:
        assert response.status == 200
        assert response.headers["Api-Version"] == "1.46"
        assert response.headers["Ostype"] == "linux"
        assert "Swarm" not in response.headers


@pytest.mark.parametrize(
    ("version", "word"), [("1.23", "too old"), ("0.9", "too old"), ("1.51", "too new"), ("2.0", "too new")]
)
async def test_unsupported_api_version_is_refused(session, version, word):
    async with session.get(f"http://docker/v{version}/info") as response:
        assert response.status == 400
        assert word in await refusal(response)


@pytest.mark.parametrize("path", ["/nosuch", "/v1.44/nosuch", "/v1.44/system/prune", "/vx/info", "/services/a/b/c"])
async def test_unknown_path_is_refused(session, path):
    async with session.get(f"http://docker{path}") as response:
        assert response.status == 404
        assert "pyswarm's API does not have the call GET" in await refusal(response)


async def test_unknown_method_is_refused(session):
    async with session.put(f"{BASE}/info") as response:
        assert response.status == 405
        assert "PUT /v1.44/info" in await refusal(response)


@pytest.mark.parametrize(
    ("error", "status", "message"),
    [
        (errors.InvalidArgument("m"), 400, "rpc error: code = InvalidArgument desc = m"),
        (errors.FailedPrecondition("m"), 400, "rpc error: code = FailedPrecondition desc = m"),
        (errors.NotFound("service x not found"), 404, "service x not found"),
        (errors.AlreadyExists("m"), 409, "rpc error: code = AlreadyExists desc = m"),
        (errors.OutOfSequence(), 500, "rpc error: code = Unknown desc = update out of sequence"),
        (errors.PermissionDenied("m"), 403, "rpc error: code = PermissionDenied desc = m"),
        (errors.Unauthenticated("m"), 401, "m"),
        (errors.ResourceExhausted("m"), 413, "m"),
        (errors.NotLeader(), 503, errors.NO_LEADER),
        (errors.DeadlineExceeded("m"), 504, "m"),
        (errors.UnknownOutcome("m"), 500, "m"),
        (errors.Internal("m"), 500, "m"),
    ],
)
async def test_cluster_errors_have_dockers_status_and_message_format(session, manager, error, status, message):
    manager.cluster.error = error
    async with session.get(f"{BASE}/services/x") as response:
        assert response.status == status
        assert await refusal(response) == message


async def test_internal_error_does_not_show_the_exception(session, manager):
    manager.cluster.error = RuntimeError("the key is hunter2")
    async with session.get(f"{BASE}/nodes") as response:
        assert response.status == 500
        assert await refusal(response) == "internal error: see the daemon's log"


async def test_stale_object_version_is_refused_with_dockers_message(session, manager):
    async with session.post(f"{BASE}/services/create", json=SPEC) as response:
        assert response.status == 201
        service_id = (await response.json())["ID"]
    async with session.post(f"{BASE}/services/{service_id}/update?version=1", json=SPEC) as response:
        assert response.status == 500
        assert await refusal(response) == "rpc error: code = Unknown desc = update out of sequence"


@pytest.mark.parametrize(
    "query", ["", "?version=", "?version=x", "?version=-1", "?version=1.5", f"?version={2**64}", "?version=٣"]
)
@pytest.mark.parametrize("path", ["services/x/update", "nodes/x/update", "swarm/update"])
async def test_update_without_a_valid_object_version_is_refused(session, manager, path, query):
    async with session.post(f"{BASE}/{path}{query}", json={}) as response:
        assert response.status == 400
        assert "version" in await refusal(response)


HOSTILE_BODIES = [
    b"",
    b"{",
    b"nul",
    b"null",
    b"[]",
    b'"x"',
    b"1",
    b"\xff\xfe\xfd",
    b'{"Name": "\\ud800"}',
    b'{"Name": NaN}',
    b'{"Spec": ' + b"9" * 5000 + b"}",
    b"[" * 100_000,
    b'{"a":' * 50_000,
]


WITHOUT_BODY = ("/swarm/leave", "/pyswarm/certificates/root")


@pytest.mark.parametrize("path", [path for method, path in paths() if method == "POST" and path not in WITHOUT_BODY])
async def test_malformed_body_is_refused(session, manager, path):
    for body in HOSTILE_BODIES:
        if (path, body) == ("/swarm/update", b"null"):
            continue  # an update without changes
        async with session.post(example(path) + "?version=1", data=body) as response:
            assert response.status != 500, body[:40]
            assert 400 <= response.status <= 503, body[:40]
            assert await refusal(response)


async def test_too_large_body_is_refused(session, manager):
    async with session.post(f"{BASE}/services/create", data=b" " * (MAX_BODY + 1)) as response:
        assert response.status == 413
        assert "/services/create can have at most 1.5MiB: send less" in await refusal(response)


@pytest.mark.parametrize(
    ("method", "path"), [item for item in paths() if item[1] not in UNTESTED and not item[1].startswith(PASSED_ON)]
)
async def test_node_outside_a_cluster_refuses_calls_that_need_a_manager(session, method, path):
    async with session.request(method, example(path) + "?stdout=1&version=1", json=SPEC) as response:
        assert response.status == 503
        assert (await refusal(response)).startswith("This node is not a swarm manager.")


@pytest.mark.parametrize("filters", ['{"name":{"web":true,"x":false}}', '{"name":["web"]}'])
async def test_filter_values_can_be_a_list_or_an_object(session, manager, filters):
    for name in ("web", "x"):
        async with session.post(f"{BASE}/services/create", json={**SPEC, "Name": name}) as response:
            assert response.status == 201
    async with session.get(f"{BASE}/services", params={"filters": filters}) as response:
        assert [service["Spec"]["Name"] for service in await response.json()] == ["web"]


@pytest.mark.parametrize(
    "filters", ["x", "[]", '{"name": 1}', '{"name": [1]}', '{"name": {"a": 1}}', '{"nosuch": ["a"]}']
)
async def test_invalid_filters_are_refused(session, manager, filters):
    async with session.get(f"{BASE}/services", params={"filters": filters}) as response:
        assert response.status == 400
        assert "filter" in await refusal(response)


@pytest.mark.parametrize(
    ("header", "status"), [("", 201), ("e30=", 201), ("e30", 400), ("eyJ1c2VybmFtZSI6ImEifQ==", 201), ("!", 400)]
)
async def test_only_malformed_credentials_are_refused(session, manager, header, status):
    async with session.post(f"{BASE}/services/create", json=SPEC, headers={"X-Registry-Auth": header}) as response:
        assert response.status == status


@pytest.mark.parametrize("query", ["registryAuthFrom=x", "rollback=x"])
async def test_invalid_update_parameter_is_refused(session, manager, query):
    await manager.cluster.run("web")
    async with session.post(f"{BASE}/services/web/update?version=1&{query}", json=SPEC) as response:
        assert response.status == 400
        await refusal(response)


async def test_info_includes_the_warnings_of_the_node(session, manager):
    manager.local = replace(manager.local, warnings=("port 80 cannot be served",))
    async with session.get(f"{BASE}/info") as response:
        info = await response.json()
    assert "WARNING: port 80 cannot be served" in info["Warnings"]
    assert (info["Swarm"]["LocalNodeState"], info["Swarm"]["Error"]) == ("active", "")


async def test_info_answers_without_engine_and_without_leader(session, manager):
    manager.engine = {}
    manager.cluster.error = errors.NoQuorum(1, 3)
    async with session.get(f"{BASE}/info") as response:
        info = await response.json()
    assert info["Swarm"]["LocalNodeState"] == "active"
    assert "lost its quorum" in info["Swarm"]["Error"]
    assert "does not answer" in info["Warnings"][0]


async def test_info_warns_if_one_more_failure_would_lose_the_quorum(session, manager):
    lost = await manager.cluster.add_node("lost", Role.MANAGER)
    await manager.cluster.add_node("other", Role.MANAGER)
    manager.cluster.unreachable.add(lost.id)
    async with session.get(f"{BASE}/info") as response:
        info = await response.json()
    assert info["Warnings"] == info["Swarm"]["Warnings"]
    assert info["Warnings"][0].startswith("WARNING: 2 of 3 managers can be reached: one more failure stops all changes")


async def test_info_shows_no_join_token(session, manager):
    async with session.get(f"{BASE}/info") as response:
        assert "SWMTKN" not in await response.text()


@pytest.mark.parametrize(
    ("body", "text"),
    [
        ({"DefaultAddrPool": ["10.0.0"]}, "invalid base pool 10.0.0"),
        ({"DefaultAddrPool": ["10.0.0.0/25"], "SubnetSize": 24}, "too small for pool"),
        ({"DefaultAddrPool": ["10.0.0.0/8", "10.1.0.0/16"]}, "overlap"),
        ({"SubnetSize": 30}, "subnet size is out of range: 30"),
        ({"DataPathPort": 80}, "Datapath port number is not in valid range (1024-49151) : 80"),
        ({"ForceNewCluster": True, "DataPathPort": 4790}, "ForceNewCluster keeps the cluster's settings"),
        ({"Spec": {"CAConfig": {"ExternalCAs": [{"URL": "x"}]}}}, "ExternalCAs cannot be set"),
    ],
)
async def test_init_refuses_invalid_settings(session, node, body, text):
    async with session.post(f"{BASE}/swarm/init", json=body) as response:
        assert response.status == 400
        assert text in await refusal(response)
    assert node.asked == []


@pytest.mark.parametrize(
    ("body", "pools", "size", "port"),
    [
        ({"DefaultAddrPool": [], "SubnetSize": 24, "DataPathPort": 0, "DataPathAddr": ""}, None, 24, 4789),
        ({}, ["10.0.0.0/8"], 24, 4789),
        ({"DefaultAddrPool": ["10.8.0.0/16"], "SubnetSize": 26, "DataPathPort": 7789}, ["10.8.0.0/16"], 26, 7789),
    ],
)
async def test_cluster_shows_its_address_pools(session, body, pools, size, port):
    async with session.post(f"{BASE}/swarm/init", json=body) as response:
        assert response.status == 200
    async with session.get(f"{BASE}/swarm") as response:
        cluster = await response.json()
    async with session.get(f"{BASE}/info") as response:
        shown = (await response.json())["Swarm"]["Cluster"]
    for found in (cluster, shown):
        assert (found["DefaultAddrPool"], found["SubnetSize"], found["DataPathPort"]) == (pools, size, port)


async def test_data_path_address_is_passed_to_the_node(session, node):
    async with session.post(f"{BASE}/swarm/init", json={"DataPathAddr": "eth1"}) as response:
        assert response.status == 200
    assert node.asked[0].data_path_addr == "eth1"


async def test_unlock_is_refused_by_an_unlocked_manager(session, manager):
    async with session.post(f"{BASE}/swarm/unlock", json={"UnlockKey": "x"}) as response:
        assert (response.status, await refusal(response)) == (409, "swarm is not locked")


async def test_change_is_finished_after_the_client_disconnects(session, manager):
    asked, go_on, done = asyncio.Event(), asyncio.Event(), asyncio.Event()
    create = manager.cluster.control.create_service

    async def slow(*arguments):
        asked.set()
        await go_on.wait()
        service = await create(*arguments)
        done.set()
        return service

    manager.cluster.control.create_service = slow
    request = asyncio.create_task(session.post(f"{BASE}/services/create", json=SPEC))
    await asked.wait()
    request.cancel()
    await asyncio.wait([request])
    async with session.get(f"{BASE}/_ping") as response:  # the server has noticed the closed connection by now
        assert response.status == 200
    go_on.set()
    await asyncio.wait_for(done.wait(), 10)
