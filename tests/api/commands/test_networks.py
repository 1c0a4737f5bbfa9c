"""`pyswarm network` prints the same as `docker network` for the same responses of the daemon."""

import shlex
import subprocess
from dataclasses import replace

import pytest

from core.model import NetworkError
from tests.support.commands.docker_cli import Result
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.commands.pyswarm_here import pyswarm
from tests.support.fakes.recording_daemon import recording


def network(name, identifier, **fields):
    return {
        "Name": name,
        "Id": identifier * 25,
        "Created": "2026-11-21T07:07:40.308126016Z",
        "Scope": "swarm",
        "Driver": "overlay",
        "EnableIPv4": True,
        "EnableIPv6": False,
        "IPAM": {"Driver": "default", "Options": None, "Config": [{"Subnet": "10.1.0.0/24", "Gateway": "10.1.0.1"}]},
        "Internal": False,
        "Attachable": False,
        "Ingress": False,
        "ConfigFrom": {"Network": ""},
        "ConfigOnly": False,
        "Containers": None,
        "Options": {},
        "Labels": None,
        **fields,
    }


CONTAINER = {
    "Name": "web.1",
    "EndpointID": "e",
    "MacAddress": "02:42:0a:01:00:05",
    "IPv4Address": "10.1.0.5/24",
    "IPv6Address": "",
}
TASK = {"Name": "web.1", "EndpointID": "e", "EndpointIP": "10.1.0.5", "Info": {"Host IP": "10.0.0.1"}}
NETWORKS = [
    network("back", "b", Labels={"zone": "<a>"}, Internal=True),
    network("net10", "c"),
    network("net9", "d", Driver="bridge", Scope="local"),
    network("ingress", "i", Ingress=True),
    network(
        "full",
        "f",
        Containers={"c1": CONTAINER},
        Peers=[{"Name": "n1", "IP": "10.0.0.1"}],
        Services={"web": {"VIP": "10.1.0.2", "Ports": [], "LocalLBIndex": 0, "Tasks": [TASK]}},
    ),
]


@pytest.fixture
def daemon(tmp_path, monkeypatch):
    with recording(tmp_path / "daemon.sock") as daemon:
        monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
        monkeypatch.setenv("DOCKER_HOST", daemon.url)
        monkeypatch.setenv("PYSWARM_HOST", daemon.url)
        daemon.responses = {
            "GET /networks": NETWORKS,
            "POST /networks/create": {"Id": "x" * 25, "Warning": ""},
            "POST /networks/prune": {"NetworksDeleted": ["old", "older"]},
        }
        for item in NETWORKS:
            daemon.responses[f"GET /networks/{item['Name']}"] = daemon.responses[f"GET /networks/{item['Id']}"] = item
            daemon.responses[f"DELETE /networks/{item['Name']}"] = None
        yield daemon


def docker(arguments, stdin=""):
    done = subprocess.run(["docker", *shlex.split(arguments)], capture_output=True, text=True, input=stdin)
    return Result(done.returncode, done.stdout, done.stderr)


SAME = r"""
network create new
network ls
network list -q
network ls -q --no-trunc
network ls --no-trunc
network ls --format json
network ls --format raw
network ls --quiet --format raw
network ls --filter driver=overlay --format 'table {{.Name}}\t{{.IPv4}}\t{{.IPv6}}\t{{.Internal}}\t{{.CreatedAt}}'
network ls --format 'table {{.Name}}\t{{.Labels}}\t{{.Label "zone"}}'
network inspect back
network inspect -v full nosuch
network inspect nosuch
network inspect --format json back full
network inspect --format '{{.Name}} {{.ID}} {{.Created}} {{.Labels}} {{.Labels.zone}} {{json .Options}}' back full
network inspect --format '{{.IPAM}} {{.ConfigFrom}} {{.Containers}} {{.Peers}} {{.Services}}' back full
network inspect --format '{{range .IPAM.Config}}{{.Subnet}} {{.Gateway}} {{.IPRange}} {{.AuxAddress}}{{end}}' back
network inspect --format '{{range .Containers}}{{.Name}} {{.IPv4Address}}{{end}}{{json .Containers}}' back full
network inspect --format '{{range $name, $it := .Services}}{{$name}} {{range .Tasks}}{{.EndpointIP}}{{end}}{{end}}' full
network rm back net9
network rm --force nosuch back
network prune --force --filter until=5m
""".strip().splitlines()


@pytest.mark.parametrize("arguments", SAME)
def test_output_and_exit_code_match_docker(daemon, arguments):
    assert pyswarm(arguments) == docker(arguments)


@pytest.mark.parametrize("mode", ["vip", "dnsrr"])
def test_service_shows_its_endpoint_mode_and_the_names_of_its_networks(daemon, mode):
    attached = [{"Target": "f" * 25}, {"Target": "removed"}, {"Target": "b" * 25, "Aliases": ["db"]}]
    template = {"ContainerSpec": {"Image": "busybox"}, "Networks": attached}
    spec = {"Name": "web", "TaskTemplate": template, "Mode": {"Global": {}}, "EndpointSpec": {"Mode": mode}}
    daemon.responses["GET /services/web"] = {"ID": "w" * 25, "Spec": spec, "Endpoint": {"Spec": {"Mode": mode}}}
    daemon.responses["GET /services"] = []  # its sidecars
    result = pyswarm("service inspect --pretty web")
    assert result == docker("service inspect --pretty web")
    assert {"Networks: full removed back ", f"Endpoint Mode:\t{mode}"} <= set(result.stdout.splitlines())


@pytest.mark.parametrize("answer", ["y\n", "Y\n", "yes\n", "n\n", "\n", ""])
def test_prune_asks_for_confirmation_as_docker_does(daemon, answer):
    theirs, expected = docker("network prune", answer), daemon.written()
    assert pyswarm("network prune", answer) == theirs
    assert len(daemon.written()) == len(expected) == (answer.strip().lower() == "y")


@pytest.mark.parametrize(("answer", "removed"), [("y\n", ["ingress", "back"]), ("n\n", ["back"])])
def test_removal_of_the_ingress_network_must_be_confirmed(daemon, answer, removed):
    result = pyswarm("network rm ingress back", answer)
    assert result.exit == docker("network rm ingress back", answer).exit == 0
    assert result.stdout.startswith("WARNING! Before removing the routing-mesh network")
    assert [request.path.rpartition("/")[2] for request in daemon.written()] == removed * 2


def test_new_network_is_an_overlay_unless_another_driver_is_given(daemon):
    assert pyswarm("network create new").exit == pyswarm("network create -d bridge new").exit == 0
    assert [request.body["Driver"] for request in daemon.written()] == ["overlay", "bridge"]


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        ("--subnet 10.1.0.0", "invalid address range '10.1.0.0': write it like 10.20.0.0/16"),
        ("--subnet 10.1.0.0/24 --gateway first", "invalid gateway 'first': write it like 10.0.9.5"),
        ("--subnet 10.1.0.0/24 --aux-address router=10.2.0.1", "no matching subnet for aux-address 10.2.0.1"),
        (
            "--subnet 10.1.0.0/24,10.2.0.0/24 --gateway 10.1.0.1,10.1.0.2",
            "cannot configure multiple gateways (10.1.0.2, 10.1.0.1) for the same subnet (10.1.0.0/24)",
        ),
    ],
)
def test_invalid_addresses_are_refused_without_a_request(daemon, flags, message):
    assert pyswarm(f"network create {flags} new") == Result(1, "", f"{message}\n")
    assert daemon.written() == []


async def test_service_uses_networks_of_the_cluster(session, socket_path):
    command = PyswarmCli(socket_path)
    await command("init")
    await command("network", "create", "--subnet", "10.7.0.0/24", "--label", "a=b", "back")
    await command("network", "create", "front")
    assert (await command("network", "ls", "--filter", "label=a=b", "--format", "{{.Name}} {{.Scope}}")).lines == [
        "back swarm"
    ]
    networks = ("--network", "name=back,alias=db", "--network", "front")
    await command("service", "create", "-d", "--name", "web", *networks, "--endpoint-mode", "dnsrr", "busybox")
    shown = (await command("service", "inspect", "--pretty", "web")).lines
    assert "Endpoint Mode: dnsrr" in shown
    assert {"Networks: back front", "Networks: front back"} & set(shown)
    refused = await command.run("network", "rm", "back")
    assert (refused.exit, refused.stdout) == (1, "")
    assert "is in use by service" in refused.stderr
    await command("service", "update", "-d", "--network-rm", "back", "--endpoint-mode", "vip", "web")
    shown = (await command("service", "inspect", "--pretty", "web")).lines
    assert {"Networks: front", "Endpoint Mode: vip"} <= set(shown)
    assert (await command("network", "rm", "back")).lines == ["back"]


async def test_service_update_moves_networks_into_the_task_template(session, socket_path):
    """The client docker-py sends the networks in `Spec.Networks`, not in the task template."""
    command = PyswarmCli(socket_path)
    await command("init")
    back, front = [(await command("network", "create", name)).lines[0] for name in ("back", "front")]
    template = {"ContainerSpec": {"Image": "busybox"}}
    spec = {"Name": "web", "TaskTemplate": template, "Networks": [{"Target": "back"}]}
    async with session.post("http://docker/services/create", json=spec) as response:
        assert response.status == 201

    async def shown():
        async with session.get("http://docker/services/web") as response:
            found = (await response.json())["Spec"]
            return found.get("Networks"), found["TaskTemplate"].get("Networks")

    assert await shown() == ([{"Target": back}], None)
    assert "Networks: back" in (await command("service", "inspect", "--pretty", "web")).lines
    await command("service", "update", "-d", "--network-add", "front", "web")
    assert await shown() == (None, sorted([{"Target": back}, {"Target": front}], key=lambda item: item["Target"]))


async def test_problems_of_a_nodes_networks_are_shown(session, socket_path, node):
    command, problem = PyswarmCli(socket_path), "the kernel has no VXLAN: load the module vxlan"
    await command("init")
    assert "Network Problems:" not in (await command("node", "inspect", "--pretty", "self")).lines
    (own,) = node.cluster.nodes.values()
    description = replace(own.description, network_problems=(problem,))
    errors = (NetworkError("n", "network Back: the UDP port is used"),)
    await node.cluster.write(lambda tx: tx.update(replace(own, description=description, network_errors=errors)))
    node.local = replace(node.local, warnings=(problem,))
    shown = await command("node", "inspect", "--pretty", "self")
    assert f"Network Problems:\n - {problem}\n" in shown.stdout
    assert "Message: Network Back: the UDP port is used" in shown.lines
    assert (await command("info")).stderr == f"WARNING: {problem}\n"


async def test_service_shows_which_nodes_hide_client_addresses(session, socket_path, node):
    command = PyswarmCli(socket_path)
    await command("init")
    labels = ("--label", "pyswarm.proxy-protocol=81")
    await command("service", "create", "-d", "--name", "web", *labels, "-p", "80:80", "-p", "81:81", "busybox")
    assert "hidden by" not in (await command("service", "inspect", "--pretty", "web")).stdout
    (own,) = node.cluster.nodes.values()
    description = replace(own.description, network_features=("overlay",))
    await node.cluster.write(lambda tx: tx.update(replace(own, description=description)))
    assert "Published Ports: Relay" in (await command("node", "inspect", "--pretty", "self")).lines
    shown = [line.strip() for line in (await command("service", "inspect", "--pretty", "web")).lines]
    assert f"ClientAddress = hidden by {own.description.hostname}" in shown
    assert "ClientAddress = in the PROXY protocol" in shown
