"""Unknown keys are ignored in Docker's calls, at any depth, and refused in calls that only pyswarm has."""

from typing import Any

import pytest

from pyswarm.daemon.node_api import InitRequest
from tests.api.http.bodies import CLUSTER, INIT, JOIN, NODE, SERVICE
from tests.support.fakes.fake_node import FakeNode

BASE = "http://docker/v1.44"
UNKNOWN = "Frobnicate"
MAPS = {"Labels", "Options", "Sysctls"}
"""Objects whose keys the user chooses."""
SECRET: dict[str, Any] = {"Name": "a", "Data": "YQ=="}


def with_unknown(value: Any, key: str = "") -> Any:
    """Return `value` with an unknown key in every object, except in MAPS."""
    if isinstance(value, list):
        return [with_unknown(item) for item in value]
    if not isinstance(value, dict) or key in MAPS:
        return value
    return {name: with_unknown(item, name) for name, item in value.items()} | {UNKNOWN: {"deep": [1]}}


@pytest.fixture
async def manager(node: FakeNode) -> FakeNode:
    await node.init(InitRequest())
    return node


@pytest.mark.parametrize(("path", "body"), [("swarm/init", INIT), ("swarm/join", JOIN)])
async def test_unknown_keys_of_init_and_join_are_ignored(session, node, path, body):
    async with session.post(f"{BASE}/{path}", json=with_unknown(body)) as response:
        assert response.status == 200, await response.text()
    async with session.post(f"{BASE}/swarm/leave?force=1") as response:
        assert response.status == 200
    async with session.post(f"{BASE}/{path}", json=body) as response:
        assert response.status == 200
    assert node.asked[0] == node.asked[1]


@pytest.mark.parametrize(
    ("path", "body"), [("services/web", SERVICE), ("swarm", CLUSTER), ("nodes/self", NODE), ("secrets/a", SECRET)]
)
async def test_unknown_keys_of_an_update_are_ignored(session, manager, path, body):
    """Some clients repeat the query's parameters, such as `version`, in the body."""
    await manager.cluster.run("web")
    async with session.post(f"{BASE}/secrets/create", json=SECRET | {UNKNOWN: 1}) as response:
        assert response.status == 201
    path = path.replace("self", manager.local.node_id)
    shown = []
    for sent in (body, with_unknown(body)):
        async with session.get(f"{BASE}/{path}") as response:
            version = (await response.json())["Version"]["Index"]
        async with session.post(
            f"{BASE}/{path}/update?version={version}", json=sent | {"version": version}
        ) as response:
            assert response.status == 200, await response.text()
        async with session.get(f"{BASE}/{path}") as response:
            shown.append((await response.json())["Spec"])
    assert shown[0] == shown[1]


async def test_unknown_keys_of_pyswarms_own_calls_are_refused(session, manager):
    await manager.cluster.run("web")
    async with session.post(f"{BASE}/pyswarm/services/web/rebalance", json={"MaxUnavailible": 2}) as response:
        answer = await response.json()
    assert response.status == 400
    assert answer["message"] == "MaxUnavailible is not a key of this request: check its spelling"
