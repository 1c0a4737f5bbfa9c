"""The discovery socket answers only reading calls, and shows no confidential field."""

import re
from collections.abc import AsyncIterator

import aiohttp
import pytest

from pyswarm.daemon.api.app import make_discovery_app
from pyswarm.daemon.api.endpoints import NOUNS, ROUTES
from pyswarm.daemon.http.server import Server
from tests.support.commands.docker_cli import DockerCli

HIDDEN = "confidential"
FLAGS = (
    *("--env", f"PASSWORD={HIDDEN}", "--entrypoint", HIDDEN, "--health-cmd", HIDDEN, "--secret", HIDDEN),
    *("--log-driver", "splunk", "--log-opt", f"splunk-token={HIDDEN}"),
    *("--mount", f"dst=/data,volume-driver=local,volume-opt=o=password={HIDDEN}"),
    *("--network", f"name=back,driver-opt=key={HIDDEN}"),
)
ALLOWED = {
    ("HEAD", "/_ping"),
    *(("GET", path) for path in ("/_ping", "/version")),
    *(("GET", f"/{noun}{ref}") for noun in ("services", "tasks", "networks", "nodes") for ref in ("", "/{ref}")),
}


@pytest.fixture
async def discovery(node, cluster, tmp_path) -> AsyncIterator[aiohttp.ClientSession]:
    path = tmp_path / "discovery.sock"
    server = Server(make_discovery_app(node), path)
    await server.start()
    async with aiohttp.ClientSession("http://docker", connector=aiohttp.UnixConnector(str(path))) as client:
        yield client
    await server.stop()


@pytest.fixture
async def service(pyswarm, cluster) -> None:
    """Create a service whose present and previous spec have a confidential text wherever users put passwords."""
    await pyswarm("secret", "create", HIDDEN, "-", stdin="data")
    await pyswarm("network", "create", "back")
    flags = ("--detach", "--no-resolve-image", "--name", "web", "--label", "prometheus.port=80", "--publish", "80:80")
    await pyswarm("service", "create", *flags, *FLAGS, "busybox", HIDDEN)
    await pyswarm("service", "update", "--detach", "--env-add", f"TOKEN={HIDDEN}", "web")


@pytest.mark.parametrize("query", ["", "?insertDefaults=1&status=1&verbose=1"])
async def test_no_response_has_a_confidential_field(discovery, session, service, query):
    for noun in ("services", "tasks"):
        assert HIDDEN in await (await session.get(f"http://docker/{noun}")).text()
    for noun in ("services", "tasks", "networks", "nodes"):
        listed = await discovery.get(f"/v1.41/{noun}{query}")
        assert HIDDEN not in await listed.text()
        assert await listed.json()
        for item in await listed.json():
            item.pop("ServiceStatus", None)
            assert await (await discovery.get(f"/{noun}/{item.get('ID') or item['Id']}{query}")).json() == item


async def test_docker_lists_the_same_as_on_the_main_socket(discovery, service, socket_path, tmp_path):
    main, limited = DockerCli(socket_path, tmp_path), DockerCli(tmp_path / "discovery.sock", tmp_path)
    for command in ("service ls -f label=prometheus.port", "service ps -q web", "network ls -f scope=swarm"):
        assert (await limited(*command.split())).lines == (await main(*command.split())).lines


async def test_all_other_calls_of_the_main_socket_are_refused(discovery, engine):
    calls = {(method, path) for method, path, _ in ROUTES} - ALLOWED
    calls |= {(method, f"/{noun}/x") for noun in NOUNS for method in ("GET", "POST", "DELETE")}
    for method, path in calls:
        for prefix in ("", "/v1.41"):
            response = await discovery.request(method, prefix + re.sub(r"\{.*?\}", "web", path))
            assert response.status == 403, (method, path)
            assert "discovery socket does not allow" in (await response.json())["message"]
