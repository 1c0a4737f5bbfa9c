"""Registry credentials of a service: they are stored for the nodes, and no response contains them.

The id UPD_02 refers to docs/internals/swarm-behaviour.md.
"""

import base64
import json
from typing import Any

import aiohttp
import pytest

from core.model import UpdateState, UpdateStatus
from pyswarm.daemon.node_api import InitRequest
from tests.support.fakes.fake_node import FakeNode

BASE = "http://docker/v1.44"
OLD, NEW = (base64.urlsafe_b64encode(json.dumps({"username": name}).encode()).decode() for name in ("old", "new"))


def spec(image: str = "busybox") -> dict[str, Any]:
    return {"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": image}}}


@pytest.fixture
async def manager(session: aiohttp.ClientSession, node: FakeNode) -> FakeNode:
    await node.init(InitRequest())
    await create(session, OLD)
    return node


async def create(session: aiohttp.ClientSession, header: str) -> None:
    async with session.post(f"{BASE}/services/create", json=spec(), headers={"X-Registry-Auth": header}) as response:
        assert response.status == 201


async def update(session: aiohttp.ClientSession, node: FakeNode, image: str, header: str = "", query: str = "") -> Any:
    version = node.cluster.store.service_by_name("web").meta.version
    url = f"{BASE}/services/web/update?version={version}{query}"
    async with session.post(url, json=spec(image), headers={"X-Registry-Auth": header} if header else {}) as response:
        return response.status, await response.json()


def stored_credentials(node: FakeNode) -> str:
    return node.cluster.store.service_by_name("web").spec.task.container.registry_auth


async def test_update_without_credentials_keeps_the_stored_ones(session, manager):
    assert stored_credentials(manager) == OLD
    assert await update(session, manager, "busybox:2") == (200, {"Warnings": None})
    assert stored_credentials(manager) == OLD
    await update(session, manager, "busybox:3", NEW)
    assert stored_credentials(manager) == NEW
    await update(session, manager, "busybox:4", query="&registryAuthFrom=spec")
    assert stored_credentials(manager) == NEW


async def test_update_can_use_the_credentials_of_the_previous_spec(session, manager):
    status, response = await update(session, manager, "busybox:2", query="&registryAuthFrom=previous-spec")
    assert (status, response["message"]) == (400, "service does not have a previous spec")
    await update(session, manager, "busybox:2", NEW)
    await update(session, manager, "busybox:3", query="&registryAuthFrom=previous-spec")
    assert stored_credentials(manager) == OLD


@pytest.mark.parametrize("image", ["b.example/web", "a.example:5000/web", "web", "docker.io/library/web"])
async def test_credentials_are_removed_if_the_new_image_is_in_another_registry(session, manager, image):
    await update(session, manager, "a.example/web", OLD)
    await update(session, manager, "a.example/other:2")
    assert stored_credentials(manager) == OLD
    assert (await update(session, manager, image))[0] == 200
    assert stored_credentials(manager) == ""


async def test_credentials_of_the_previous_spec_are_not_used_for_another_registry(session, manager):
    await update(session, manager, "a.example/web", NEW)
    await update(session, manager, "a.example/web:2", query="&registryAuthFrom=previous-spec")
    assert stored_credentials(manager) == "", "the previous spec's credentials are for Docker Hub"


async def test_rollback_restores_the_credentials(session, manager):
    await update(session, manager, "busybox:2", NEW)
    await update(session, manager, "", query="&rollback=previous")
    assert stored_credentials(manager) == OLD


async def test_UPD_02_update_of_only_the_credentials_restarts_no_task(session, manager):
    before = set(manager.cluster.tasks)
    await update(session, manager, "busybox", NEW)
    assert stored_credentials(manager) == NEW
    assert set(manager.cluster.tasks) == before


async def test_no_response_and_no_repr_contains_credentials(session, manager):
    await update(session, manager, "busybox:2", NEW)
    for path in ("services", "services/web", "tasks", "services/web?insertDefaults=true"):
        async with session.get(f"{BASE}/{path}") as response:
            text = await response.text()
        assert "busybox" in text
        assert OLD not in text
        assert NEW not in text
    service = manager.cluster.store.service_by_name("web")
    assert OLD not in repr(service)
    assert NEW not in repr(service)


async def test_error_does_not_contain_the_malformed_credentials(session, manager):
    header = base64.urlsafe_b64encode(b"[secret]").decode()
    async with session.post(f"{BASE}/services/create", json=spec(), headers={"X-Registry-Auth": header}) as response:
        answer = await response.json()
    assert (response.status, answer["message"]) == (400, "X-Registry-Auth is not base64 of a JSON object")


@pytest.mark.parametrize(("header", "state"), [(OLD, "paused"), (NEW, "paused"), ("", None)])
async def test_only_an_update_without_a_login_resumes_a_paused_update(session, manager, header, state):
    paused = UpdateStatus(UpdateState.PAUSED)
    await manager.cluster.write(lambda tx: tx.change(tx.service_by_name("web"), update_status=paused))
    assert (await update(session, manager, "busybox", header))[0] == 200
    async with session.get(f"{BASE}/services/web") as response:
        assert (await response.json()).get("UpdateStatus", {}).get("State") == state


@pytest.mark.parametrize("empty", [{}, {"serveraddress": "registry.test", "username": ""}])
async def test_client_without_a_login_is_warned_once_that_it_has_removed_the_stored_one(session, manager, empty):
    header = base64.urlsafe_b64encode(json.dumps(empty).encode()).decode()
    _, response = await update(session, manager, "busybox", header)
    assert "web has lost its stored one" in response["Warnings"][0]
    assert await update(session, manager, "busybox", header) == (200, {"Warnings": None})
