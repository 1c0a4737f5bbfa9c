"""The API version of calls to the node's Docker Engine."""

import pytest

from pyswarm.daemon.node_api import InitRequest
from pyswarm.daemon.proxy import engine_networks


@pytest.fixture
def containers(session, engine):
    """Return a function that makes a call in a client's API version, and returns the version sent to the engine."""
    engine.responses = {"/containers/json": []}

    async def run(version: str) -> str:
        async with session.get(f"http://docker{version}/containers/json") as response:
            assert response.status == 200
        return engine.versions[-1]

    return run


@pytest.mark.parametrize(
    ("supported", "client", "asked"),
    [
        (("1.12", "1.41"), "/v1.40", "1.40"),
        (("1.12", "1.41"), "/v1.46", "1.41"),
        (("1.12", "1.41"), "", "1.41"),
        (("1.24", "1.51"), "/v1.30", "1.30"),
        (("1.24", "1.51"), "", "1.46"),
        (("1.44", "1.52"), "/v1.41", "1.44"),
        (("1.44", "1.52"), "/v1.46", "1.46"),
        (("1.40", "1.54"), "/v1.41", "1.41"),
        (("1.40", "1.54"), "/v1.24", "1.40"),
    ],
    ids=lambda value: value if isinstance(value, str) else "-".join(value),
)
async def test_call_uses_the_nearest_supported_version(containers, engine, supported, client, asked):
    engine.oldest, engine.newest = supported
    assert await containers(client) == asked


async def test_versions_are_read_again_after_the_engine_is_replaced(containers, engine):
    engine.oldest, engine.newest = "1.12", "1.41"
    assert await containers("/v1.46") == "1.41"
    engine.oldest, engine.newest = "1.44", "1.52"
    assert await containers("/v1.46") == "1.46"
    assert await containers("/v1.41") == "1.44"


async def test_advertised_version_is_supported_by_the_engine(session, engine, docker):
    for newest, advertised in (("1.41", "1.41"), ("1.52", "1.46")):
        engine.newest = newest
        async with session.get("http://docker/_ping") as response:
            assert response.headers["Api-Version"] == advertised
        assert (await docker("version", "--format", "{{.Server.APIVersion}}")).lines == [advertised]


@pytest.mark.parametrize(("agent", "advertised"), [("29.0.1", "1.44"), ("29.3.0", "1.41"), ("28.2.2", "1.41")])
async def test_api_version_1_44_is_advertised_to_docker_29_0(session, engine, agent, advertised):
    """Docker 29.0 makes no calls if an older version is advertised."""
    engine.newest = "1.41"
    async with session.get("http://docker/_ping", headers={"User-Agent": f"Docker-Client/{agent} (linux)"}) as response:
        assert response.headers["Api-Version"] == advertised


async def test_container_with_a_mount_option_unknown_to_the_engine_is_refused(session, engine):
    engine.newest = "1.41"
    mount = {"Type": "volume", "Source": "data", "Target": "/data", "VolumeOptions": {"Subpath": "public"}}
    asked = {"Image": "busybox", "HostConfig": {"Mounts": [mount]}}
    async with session.post("http://docker/v1.46/containers/create?name=web", json=asked) as response:
        assert response.status == 400
        assert "mount the whole volume" in (await response.json())["message"]
    assert engine.asked == []


async def test_cluster_is_usable_with_an_old_engine_and_without_an_engine(node, session, engine, docker):
    await node.init(InitRequest())
    engine.newest = "1.41"
    await docker("service", "create", "--detach", "--name", "web", "--cap-add", "NET_ADMIN", "busybox")
    engine.unreachable()
    assert (await docker("service", "ls", "--format", "{{.Name}}")).lines == ["web"]


async def test_volume_prune_is_refused_with_an_old_engine(session, engine):
    """Such an engine would also remove named volumes."""
    engine.newest = "1.41"
    async with session.post("http://docker/v1.46/volumes/prune") as response:
        assert response.status == 400
        assert "no volume was removed" in (await response.json())["message"]
    assert "prune" not in str(engine.asked)


async def test_volume_prune_is_refused_beside_swarm_also_if_the_engine_is_slow(session, engine, monkeypatch):
    monkeypatch.setattr(engine_networks, "_TIMEOUT", 0)
    engine.responses = {"/info": {"Swarm": {"LocalNodeState": "active"}}}
    async with session.post("http://docker/v1.46/volumes/prune") as response:
        assert "part of a Docker Swarm" in (await response.json())["message"]
    assert "prune" not in str(engine.asked)
