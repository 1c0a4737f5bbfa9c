"""Tests that pyswarm accepts the same specs as Docker's swarm mode, and returns them in the same form."""

from collections.abc import AsyncIterator
from itertools import chain

import aiohttp
import pytest

from core.model import ClusterSpec
from pyswarm.daemon.node_api import InitRequest
from tests.support.data.spec_fields import (
    CLUSTER,
    CLUSTER_BASE,
    DEPENDENCY,
    DEPENDENCY_BASE,
    MODE,
    MODE_BASE,
    NODE,
    NODE_BASE,
    SERVICE,
    SERVICE_BASE,
    Api,
    put,
)
from tests.support.fakes.fake_node import FakeNode
from tests.support.servers.api_server import serve
from tests.support.servers.engine import engine

__all__ = ["engine"]
pytestmark = pytest.mark.lab


@pytest.fixture
async def docker(engine) -> AsyncIterator[Api]:
    async with aiohttp.ClientSession(connector=aiohttp.UnixConnector(str(engine.socket))) as session:
        api = Api(session, "1.41")
        status, response = await api.ask(
            "POST", "swarm/init", {"ListenAddr": "127.0.0.1", "AdvertiseAddr": "127.0.0.1"}
        )
        assert status == 200, response
        yield api


@pytest.fixture
async def pyswarm(tmp_path) -> AsyncIterator[Api]:
    node = FakeNode()
    await node.init(InitRequest(spec=ClusterSpec(encrypt_networks=None)))  # without pyswarm's own settings
    async with serve(node, tmp_path / "pyswarm.sock") as session:
        yield Api(session, "1.41")


async def specs_after_updates(api: Api) -> dict[str, object]:
    """Set the fields one at a time. Return for each field and value the spec that the API then shows."""
    found = {}
    node = f"nodes/{(await api.ask('GET', 'nodes'))[1][0]['ID']}"
    service = await api.create("services", SERVICE_BASE)
    updates = [(service, SERVICE_BASE, SERVICE), ("swarm", CLUSTER_BASE, CLUSTER), (node, NODE_BASE, NODE)]
    for path, base, fields in updates:
        for field in fields:
            spec = await api.update(path, put(base, field.path, field.value))
            found[f"{path.split('/')[0]} {field.path}={field.value}"] = spec
    for kind, base, fields in (
        ("services", MODE_BASE, MODE),
        ("secrets", DEPENDENCY_BASE, DEPENDENCY),
        ("configs", DEPENDENCY_BASE, DEPENDENCY),
    ):
        for number, field in enumerate(fields):
            spec = put({"Name": f"new{number}", **base}, field.path, field.value)
            found[f"{kind} {field.path}={field.value}"] = await api.spec(await api.create(kind, spec))
    return found


async def test_specs_are_returned_as_docker_returns_them(docker, pyswarm):
    exceptions = {f"{field.path}={field.value}" for field in chain(SERVICE, CLUSTER) if field.differs}
    docker_specs, pyswarm_specs = await specs_after_updates(docker), await specs_after_updates(pyswarm)
    same = {key for key in docker_specs if key.partition(" ")[2] not in exceptions}
    assert {key: pyswarm_specs[key] for key in same} == {key: docker_specs[key] for key in same}
    assert all(pyswarm_specs[key] != docker_specs[key] for key in docker_specs.keys() - same), (
        "pyswarm and Docker return the same spec for a field that is marked as different: remove its `differs`"
    )
