"""Standalone containers in networks of the cluster, with the docker command and a fake engine."""

import json

import pytest

from core.model import AttachedContainer
from pyswarm.daemon.node_api import ATTACHMENT_LABEL, DNS_LABEL, InitRequest
from tests.support.commands.docker_cli import DockerCli
from tests.support.fakes.attaching import GATEWAY
from tests.support.fakes.fake_engine import FakeEngine
from worker.executor.labels import TASK_LABEL
from worker.network.engine import LABEL
from worker.network.state import KnownNetwork, NetworkSettings

CONTAINER = "c" * 64


@pytest.fixture
async def back(node, docker: DockerCli, engine: FakeEngine) -> str:
    """Create the attachable network `back`. Return its name in the engine."""
    await node.init(InitRequest())
    flags = ("--driver", "overlay", "--attachable", "--subnet", "10.8.0.0/24")
    (network_id,) = (await docker("network", "create", *flags, "back")).lines
    name = f"pyswarm-{network_id[:12]}"
    node.known_networks = (KnownNetwork(network_id, NetworkSettings("back")),)
    engine.responses["/networks"] = [
        {"Id": "e" * 64, "Name": name, "Labels": {LABEL: network_id}, "Internal": False, "Driver": "bridge"}
    ]
    engine.responses["/containers/json"] = []
    engine.responses["/containers/create"] = {"Id": CONTAINER, "Warnings": []}
    return name


def attached(node) -> list[AttachedContainer]:
    return list(node.cluster.store.attached_containers())


def list_container(engine: FakeEngine, network: str, **more: object) -> None:
    """Let the engine list one container in the network."""
    container = {"Id": CONTAINER, "Names": ["/web"], "State": "exited", "NetworkSettings": {"Networks": {network: {}}}}
    engine.responses["/containers/json"] = [container | more]


class CreatedContainer(dict):
    """The engine's responses, with the created container in the list of containers."""

    def __init__(self, engine: FakeEngine, network: str) -> None:
        super().__init__(engine.responses)
        self._engine, self._network = engine, network

    def get(self, path: str, default: object = None) -> object:
        if path == "/containers/json":
            list_container(self._engine, self._network, Labels=sent(self._engine, "POST /containers/create")["Labels"])
        return super().get(path, default)


def sent(engine: FakeEngine, call: str) -> dict:
    """Return the body of the only request that begins with `call`."""
    (found,) = [asked for asked in engine.asked if asked.startswith(call)]
    return json.loads(found.partition("{")[1] + found.partition("{")[2])


async def test_new_container_gets_an_address_from_the_cluster(node, docker, engine: FakeEngine, back: str):
    flags = ("--name", "web", "--network", "back", "--network-alias", "db", "--dns", "9.9.9.9", "--hostname", "host")
    engine.responses = CreatedContainer(engine, back)
    assert (await docker("create", *flags, "busybox")).lines == [CONTAINER]
    body = sent(engine, "POST /containers/create")
    (container,) = attached(node)
    (address,) = container.addresses
    endpoint = body["NetworkingConfig"]["EndpointsConfig"][back]
    assert endpoint["IPAMConfig"]["IPv4Address"] == address.address.removesuffix("/24")
    assert endpoint["MacAddress"].startswith("02:42:0a:08:00:")
    assert body["HostConfig"]["NetworkMode"] == back
    assert body["HostConfig"]["Dns"] == [GATEWAY]
    assert body["Labels"] == {ATTACHMENT_LABEL: container.id, DNS_LABEL: "9.9.9.9"}
    assert (container.name, container.container_id, container.stopped) == ("web", CONTAINER, True)
    assert set(container.networks[0].aliases) == {"db", "host"}
    refused = await docker.run("network", "rm", "back")
    assert "network back is in use by container web on node vm" in refused.stderr
    (shown,) = json.loads((await docker("network", "inspect", "--verbose", "back")).stdout)
    (user,) = shown["Services"][""]["Tasks"]
    assert (user["Name"], user["EndpointIP"]) == ("web", address.address.removesuffix("/24"))
    assert [peer["Name"] for peer in shown["Peers"]] == [container.node_id[:12]]


async def test_address_is_released_if_the_container_is_not_created(node, docker, engine: FakeEngine, back: str):
    del engine.responses["/containers/create"]
    assert (await docker.run("create", "--network", "back", "--pull", "never", "busybox")).exit == 1
    assert attached(node) == []
    await docker("network", "rm", "back")


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        (
            ("--network", "closed"),
            "closed not manually attachable: use a network that was created with --attachable",
        ),
        (("--network", "ingress"), "network ingress not manually attachable"),
        (("--network", "back", "--ip", "10.9.0.5"), "10.9.0.5 is not an address for containers in the subnet 10.8"),
        (("--network", "back", "--ip", "10.8.0.1"), "10.8.0.1 is not an address for containers"),
        (
            ("--network", "back", "--ip6", "fd00:1::5"),
            "the IPv6 address in a network of the cluster depends on the IPv4",
        ),
    ],
)
async def test_unusable_network_or_address_is_refused(node, docker, engine: FakeEngine, back: str, flags, message):
    await docker("network", "create", "--driver", "overlay", "closed")
    refused = await docker.run("create", *flags, "busybox")
    assert f"Could not attach to network {flags[1]}: rpc error: code = " in refused.stderr
    assert message in refused.stderr
    assert attached(node) == []
    assert not [asked for asked in engine.asked if asked.startswith("POST")]


async def test_request_with_a_network_of_the_engine_is_not_changed(node, docker, engine: FakeEngine, back: str):
    engine.responses["/networks/mine"] = {"Name": "mine", "Id": "d" * 64}
    for network in ("mine", "nosuch", "host", "none", "bridge", "container:web"):
        await docker("create", "--network", network, "busybox")
    bodies = [json.loads(asked[asked.index("{") :]) for asked in engine.asked if asked.startswith("POST")]
    modes = [body["HostConfig"]["NetworkMode"] for body in bodies]
    assert modes == ["mine", "nosuch", "host", "none", "bridge", "container:web"]
    assert attached(node) == []


async def test_existing_container_is_connected_and_disconnected(node, docker, engine: FakeEngine, back: str):
    engine.responses["/containers/web/json"] = {"Id": CONTAINER, "Name": "/web", "Config": {}, "HostConfig": {}}
    engine.responses |= {f"/networks/{back}/{change}": {} for change in ("connect", "disconnect")}
    list_container(engine, back)
    await docker("network", "connect", "--ip", "10.8.0.77", "--alias", "db", "back", "web")
    body = sent(engine, f"POST /networks/{back}/connect")
    assert body["Container"] == CONTAINER
    assert body["EndpointConfig"]["IPAMConfig"] == {"IPv4Address": "10.8.0.77"}
    (container,) = attached(node)
    assert [address.address for address in container.addresses] == ["10.8.0.77/24"]
    engine.responses["/containers/json"] = []
    await docker("network", "disconnect", "back", "web")
    assert attached(node) == []


async def test_engine_error_contains_the_network_name_from_the_command(docker, engine: FakeEngine, back: str):
    engine.responses["/containers/web/json"] = {"Id": CONTAINER, "Name": "/web", "Config": {}, "HostConfig": {}}
    refused = await docker.run("network", "connect", "back", "web")
    assert "network back not found" in refused.stderr


async def test_inspect_and_ps_show_the_network_name_that_the_user_chose(node, docker, engine: FakeEngine, back: str):
    network_id = node.known_networks[0].id
    container = {"Id": CONTAINER, "HostConfig": {"NetworkMode": back}}
    settings = {"Networks": {back: {"NetworkID": "e" * 64, "IPAddress": "10.8.0.2"}}}
    engine.responses["/containers/web/json"] = container | {"NetworkSettings": settings}
    (shown,) = json.loads((await docker("container", "inspect", "web")).stdout)
    assert shown["HostConfig"]["NetworkMode"] == "back"
    assert shown["NetworkSettings"]["Networks"] == {"back": {"NetworkID": network_id, "IPAddress": "10.8.0.2"}}
    list_container(engine, back, Status="", Image="", Created=0)
    assert (await docker("ps", "--all", "--filter", "network=back", "--format", "{{.Networks}}")).lines == ["back"]
    assert back in engine.asked[-1]


@pytest.mark.parametrize(("newest", "has_mac"), [("1.41", False), ("1.50", True)])
async def test_only_new_engines_get_the_top_level_mac_address(
    node, session, engine: FakeEngine, back: str, newest, has_mac
):
    """Old engines derive the MAC address from the IP address."""
    engine.newest = newest
    body = {"Image": "busybox", "HostConfig": {"NetworkMode": "back"}}
    async with session.post("http://docker/v1.41/containers/create", json=body) as response:
        assert response.status == 200
    created = sent(engine, "POST /containers/create")
    assert created.get("MacAddress") == ("02:42:0a:08:00:02" if has_mac else None)


@pytest.mark.parametrize(
    "body",
    [
        [],
        {"HostConfig": {"NetworkMode": 5}},
        {"HostConfig": {"NetworkMode": "back", "Dns": ["nowhere"]}},
        {"HostConfig": {"NetworkMode": "back"}, "NetworkingConfig": {"EndpointsConfig": ["back"]}},
        {"HostConfig": {"NetworkMode": "back"}, "NetworkingConfig": {"EndpointsConfig": {"back": {"Aliases": "db"}}}},
    ],
)
async def test_engine_reports_the_error_in_a_malformed_request(node, session, engine: FakeEngine, back: str, body):
    engine.responses["/containers/create"] = b"the error of the engine"
    async with session.post("http://docker/v1.44/containers/create", json=body) as response:
        assert await response.text() == "the error of the engine"
    assert json.loads(engine.asked[-1].removeprefix("POST /containers/create ")) == body
    assert attached(node) == []


async def test_malformed_settings_of_a_connection_are_refused(node, session, engine: FakeEngine, back: str):
    engine.responses["/containers/web/json"] = {"Id": CONTAINER, "Name": "/web", "Config": {}, "HostConfig": {}}
    body = {"Container": "web", "EndpointConfig": {"Aliases": [5]}}
    async with session.post("http://docker/v1.44/networks/back/connect", json=body) as response:
        assert response.status == 400
        assert "EndpointConfig.Aliases[0] must be a string" in (await response.json())["message"]


async def test_container_of_a_service_cannot_be_connected(node, docker, engine: FakeEngine, back: str):
    config = {"Labels": {TASK_LABEL: "t"}}
    engine.responses["/containers/web.1/json"] = {"Id": CONTAINER, "Name": "/web.1", "Config": config, "HostConfig": {}}
    refused = await docker.run("network", "connect", "back", "web.1")
    assert "use `docker service update --network-add back`" in refused.stderr
