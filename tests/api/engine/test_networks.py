"""Networks of a node, with a real Docker Engine. Needs root."""

import json

from pyswarm.daemon.node_api import InitRequest
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.servers.engine import engine

__all__ = ["engine"]


async def test_local_network_is_created_used_and_removed(node, docker, socket_path):
    await node.init(InitRequest())
    await docker("network", "create", "--label", "a=b", "--subnet", "10.99.0.0/24", "mine")
    assert (await docker("network", "ls", "--filter", "label=a=b", "--format", "{{.Name}}")).lines == ["mine"]
    await docker("run", "--detach", "--name", "web", "--network", "mine", "busybox", "sleep", "1000")
    await docker("network", "disconnect", "mine", "web")
    await docker("network", "connect", "--alias", "www", "mine", "web")
    (shown,) = json.loads((await docker("network", "inspect", "mine")).stdout)
    assert [container["Name"] for container in shown["Containers"].values()] == ["web"]
    pyswarm = PyswarmCli(socket_path)
    await pyswarm("network", "disconnect", "mine", "web")
    await pyswarm("network", "connect", "--ip", "10.99.0.77", "mine", "web")
    address = "{{range .Containers}}{{.IPv4Address}}{{end}}"
    assert (await pyswarm("network", "inspect", "--format", address, "mine")).lines == ["10.99.0.77/24"]
    assert "has active endpoints" in (await docker.run("network", "rm", "mine")).stderr
    await docker("rm", "--force", "web")
    assert (await docker("network", "rm", "mine")).lines == ["mine"]


async def test_network_without_a_driver_is_a_bridge(session, engine):
    async with session.post("http://docker/networks/create", json={"Name": "plain"}) as response:
        assert response.status == 201
        created = await response.json()
    assert engine.request("GET", f"/networks/{created['Id']}")["Driver"] == "bridge"
    async with session.delete("http://docker/networks/plain") as response:
        assert response.status == 204


async def test_errors_of_the_engine_are_shown(docker):
    assert "pre-defined network" in (await docker.run("network", "rm", "bridge")).stderr
    assert "nvalid filter" in (await docker.run("network", "ls", "--filter", "colour=red")).stderr


async def test_pyswarm_creates_shows_and_prunes_networks(session, node, socket_path):
    pyswarm = PyswarmCli(socket_path)
    flags = ("--driver", "bridge", "--label", "a=b", "--subnet", "10.99.1.0/24", "--gateway", "10.99.1.9")
    await pyswarm("network", "create", *flags, "mine")
    assert (await pyswarm("network", "ls", "--filter", "label=a=b", "--format", "{{.Name}} {{.Scope}}")).lines == [
        "mine local"
    ]
    shown = await pyswarm("network", "inspect", "--format", "{{range .IPAM.Config}}{{.Gateway}}{{end}}", "mine")
    assert shown.lines == ["10.99.1.9"]
    await node.init(InitRequest())
    await pyswarm("network", "create", "--label", "a=b", "ours")
    await pyswarm("network", "create", "other")
    heading, *deleted = (await pyswarm("network", "prune", "--force", "--filter", "label=a=b")).lines
    assert (heading, sorted(deleted)) == ("Deleted Networks:", ["", "mine", "ours"])
    assert (await pyswarm("network", "ls", "--filter", "driver=overlay", "--format", "{{.Name}}")).lines == [
        "ingress",
        "other",
    ]
