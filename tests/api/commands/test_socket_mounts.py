"""What the commands say about mounts of the engine's socket, and how they make `docker` reach pyswarm."""

import asyncio

import pytest

from core.settings.socket_mounts import LABEL, container_warnings
from tests.support.commands.docker_cli import DockerCli

STACK = "services: {proxy: {image: busybox, volumes: ['%s:/mounted:ro'], %s}}"
TOKEN = "SWMTKN-1-" + "a" * 50 + "-" + "b" * 25


@pytest.mark.parametrize(
    ("source", "more", "note"),
    [
        ("/var/run/docker.sock", "", "service s_proxy mounts /var/run/docker.sock: its tasks get pyswarm's API there"),
        ("/run/docker.sock", "", "On a manager, they control the whole cluster"),
        ("/var/run", "", "mounts the folder /var/run: docker.sock in it is the node's Docker Engine"),
        ("/var/run/docker.sock", f"labels: {{{LABEL}: engine}}", ""),
        ("/var/running", "", ""),
    ],
)
async def test_plan_and_deploy_say_what_a_mount_leads_to(pyswarm, cluster, source, more, note):
    for command in (["plan"], ["deploy", "--detach", "--resolve-image=never"]):
        done = await pyswarm.run("stack", *command, "-c", "-", "s", stdin=STACK % (source, more))
        others = [line for line in done.stderr.splitlines() if f"mounts {source} at /mounted: " not in line]
        assert note in done.stderr if note else not others
        assert "mounts" not in done.stdout


async def test_update_has_the_note_only_if_it_adds_the_mount(pyswarm, cluster):
    await pyswarm("service", "create", "--detach", "--no-resolve-image", "--name", "web", "busybox")
    update = ("service", "update", "--detach", "web")
    added = await pyswarm(*update, "--mount-add", "type=bind,src=/var/run/docker.sock,dst=/docker.sock")
    assert "pyswarm's API" in added.stderr
    assert not (await pyswarm(*update, "--replicas", "2")).stderr


@pytest.mark.parametrize(
    ("more", "error"),
    [
        (f"labels: {{{LABEL}: 'no'}}", "use cluster or engine"),
        (f"deploy: {{labels: {{{LABEL}: engine}}}}", "is a label of the containers, not of the service"),
    ],
)
async def test_label_that_would_have_no_effect_is_refused(pyswarm, cluster, more, error):
    done = await pyswarm.run("stack", "deploy", "-c", "-", "s", stdin=STACK % ("/var/run/docker.sock", more))
    assert done.exit == 1
    assert error in done.stderr


def test_container_without_a_service_is_warned_of_both_sockets():
    sources = ["/var/run/docker.sock", "/var/run/pyswarm/pyswarm.sock", "/run/pyswarm"]
    engine, api = container_warnings({}, sources)
    assert "does not know the cluster" in engine
    assert "stops working when pyswarm's daemon restarts" in api
    assert container_warnings({LABEL: "engine"}, sources) == [api]


@pytest.mark.parametrize("command", [["init"], ["join", "--token", TOKEN, "10.231.0.1:2377"]], ids=["init", "join"])
async def test_printed_commands_make_docker_reach_pyswarm(pyswarm, node, socket_path, tmp_path, command):
    done = await pyswarm(*command)
    assert "docker" not in done.stdout
    docker = DockerCli(socket_path, tmp_path)
    del docker.environment["DOCKER_HOST"]
    script = "\n".join(line for line in done.stderr.splitlines() if line.startswith("    docker "))
    shell = await asyncio.create_subprocess_exec("sh", "-ec", script, env=docker.environment)
    assert await shell.wait() == 0
    # Ask for the context first, so that no request reaches this machine's engine.
    host = await docker("context", "inspect", "--format", "{{.Endpoints.docker.Host}}")
    assert host.lines == [f"unix://{socket_path}"]
    assert (await docker("info", "--format", "{{.Swarm.NodeID}}")).lines == [node.local.node_id]
