"""Commands that wait or follow logs: on a terminal, in a pipe, and when interrupted."""

import asyncio
import json
import re
from dataclasses import replace

import pytest

from core.errors import Unavailable
from core.model import LogBlock, LogLine, PortError
from core.settings.port_handover import STILL_BOUND, TAKEN_OVER, Takeover
from pyswarm.client.migration.handover import are_free, takeover_on
from tests.support.commands.docker_cli import DockerCli
from tests.support.commands.pyswarm_cli import COMMAND, PyswarmCli
from tests.support.fakes.fake_node import FakeNode
from tests.support.memory.memory_cluster import START, MemoryCluster

NOWHERE = ["--constraint", "node.labels.zone==nowhere"]


@pytest.fixture
async def cluster(node: FakeNode, docker: DockerCli) -> MemoryCluster:
    await docker("swarm", "init", "--advertise-addr", "10.231.0.1")
    await node.cluster.add_node("vm2")
    return node.cluster


@pytest.fixture
def pyswarm(socket_path) -> PyswarmCli:
    return PyswarmCli(socket_path)


async def test_create_waits_until_the_tasks_are_stable(docker, pyswarm, cluster):
    """Without a terminal, only the first line of Docker's countdown is printed."""
    theirs, ours = await asyncio.gather(
        docker("service", "create", "--name", "theirs", "--replicas", "2", "busybox"),
        pyswarm("service", "create", "--name", "ours", "--replicas", "2", "busybox"),
    )
    service_id = cluster.store.service_by_name("ours").id
    created, progress, *waiting, end = ours.lines
    assert (created, progress) == (service_id, "overall progress: 2 out of 2 tasks")
    assert waiting == ["verify: Waiting 5 seconds to verify that tasks are stable..."]
    assert end == f"verify: Service {service_id} converged"
    # Docker's command repeats its lines at every poll, and prints empty lines first.
    repeated = theirs.stdout.replace(cluster.store.service_by_name("theirs").id, service_id)
    assert set(ours.lines) <= set(repeated.splitlines())


async def test_quiet_prints_no_progress(pyswarm, cluster):
    created = await pyswarm("service", "create", "-q", "--name", "web", "busybox")
    assert created.lines == [cluster.store.service_by_name("web").id]


async def test_rollback_and_scale_print_names_instead_of_ids(pyswarm, cluster):
    await pyswarm("service", "create", "-d", "--name", "web", "busybox")
    await pyswarm("service", "create", "-d", "--name", "api", "busybox")
    await pyswarm("service", "create", "-d", "--name", "agent", "--mode", "global", "busybox")
    await pyswarm("service", "update", "-d", "--env-add", "A=1", "web")
    rolled, scaled = await asyncio.gather(
        pyswarm("service", "rollback", "web"), pyswarm.run("service", "scale", "agent=2", "api=3")
    )
    assert rolled.lines[0] == "web"
    assert rolled.lines[-2:] == ["verify: Service web converged", "rollback: rollback completed"]
    assert scaled.exit == 1
    assert scaled.stderr == "agent: scale can only be used with replicated or replicated-job mode\n"
    assert "verify: Service api converged" in scaled.lines


async def test_create_redraws_progress_bars_on_a_terminal(pyswarm, cluster):
    async with pyswarm.on_a_terminal("service", "create", "--name", "web", "--replicas", "2", "busybox") as terminal:
        assert await terminal.ended() == 0
        await terminal.shows("converged")
    assert f"\n1/2: running   [{'=' * 50}>]\n2/2: running   [{'=' * 50}>]\n" in terminal.text
    assert "\x1b[4A\x1b[J" in terminal.text
    drawn = re.split(r"\x1b\[\d+A\x1b\[J", terminal.text)[-1]
    service_id = cluster.store.service_by_name("web").id
    assert drawn.splitlines()[0] == "overall progress: 2 out of 2 tasks"
    assert drawn.splitlines()[-1] == f"verify: Service {service_id} converged"


@pytest.mark.parametrize(
    ("message", "takeover", "is_free"), [(TAKEN_OVER, Takeover.DONE, True), (STILL_BOUND, Takeover.STILL_BOUND, False)]
)
async def test_node_shows_how_far_it_has_taken_over_a_services_ports(pyswarm, cluster, message, takeover, is_free):
    def report(tx):
        node = next(node for node in tx.nodes() if node.description.hostname == "vm2")
        tx.update(
            replace(node, port_errors=(PortError(81, "it is in use"), PortError(8080, message, takeover=takeover)))
        )

    await cluster.write(report)
    await pyswarm("service", "create", "--detach", "--name", "web", "--publish", "8080:80", "busybox")
    (service,) = json.loads((await pyswarm("service", "inspect", "web")).stdout)
    nodes = json.loads((await pyswarm("node", "inspect", "self", "vm2")).stdout)
    reports = [takeover_on(node, service) for node in nodes]
    assert reports == [None, {"PublishedPort": 8080, "Protocol": "tcp", "IsFree": is_free}]
    assert are_free(reports) == is_free


async def test_service_and_node_commands_show_a_port_error(pyswarm, cluster):
    error = PortError(8080, "port 8080 cannot be served: another program on this node uses it")

    def report(tx):
        node = next(node for node in tx.nodes() if node.description.hostname == "vm2")
        tx.update(replace(node, port_errors=(error,)))

    await cluster.write(report)
    created = await pyswarm("service", "create", "--name", "web", "--publish", "8080:80", "busybox")
    warning = f"node vm2: {error.message}"
    assert f"warning: {warning}" in created.lines
    assert created.lines[-1].endswith("is up to date, but it needs attention")
    assert (await pyswarm("service", "ps", "web")).stderr == f"web: {warning}\n"
    assert warning in (await pyswarm("node", "ls")).stderr.splitlines()
    await pyswarm("service", "create", "-d", "--name", "other", "--publish", "8081:80", "busybox")
    assert (await pyswarm("service", "ps", "other")).stderr == ""


async def test_interrupt_ends_the_wait_but_not_the_change(pyswarm, cluster):
    async with pyswarm.on_a_terminal("service", "create", "--name", "web", *NOWHERE, "busybox") as terminal:
        await terminal.shows("1/1: no suitable node")
        terminal.press(b"\x03")
        assert await terminal.ended() == 0
        await terminal.shows("to check progress.")
    service_id = cluster.store.service_by_name("web").id
    assert terminal.text.endswith(
        f"Operation continuing in background.\nUse `pyswarm service ps {service_id}` to check progress.\n"
    )
    assert "converged" not in terminal.text


async def test_interrupt_ends_a_followed_log(pyswarm, cluster):
    await pyswarm("service", "create", "-d", "--name", "web", "busybox")
    (task,) = cluster.tasks.values()

    async def follow(service_ids, task_ids, options):
        yield LogBlock.of([LogLine(task.service_id, task.node_id, task.id, START, False, b"hello\n")])
        await asyncio.Event().wait()

    cluster.logs = follow
    async with pyswarm.on_a_terminal("service", "logs", "-f", "web") as terminal:
        await terminal.shows(f"web.1.{task.id[:12]}@vm    | hello\n")
        terminal.press(b"\x03")
        assert await terminal.ended() == 130
    assert "Traceback" not in terminal.text


async def test_log_that_fails_midway_is_an_error(pyswarm, cluster):
    await pyswarm("service", "create", "-d", "--name", "web", "busybox")
    (task,) = cluster.tasks.values()

    async def fail(service_ids, task_ids, options):
        yield LogBlock.of([LogLine(task.service_id, task.node_id, task.id, START, False, b"hello\n")])
        raise Unavailable("the node went away")

    cluster.logs = fail
    read = await pyswarm.run("service", "logs", "web")
    assert (read.exit, read.stderr) == (1, "Error grabbing logs: the node went away\n")
    assert read.lines == [f"web.1.{task.id[:12]}@vm | hello"]
    raw = await pyswarm.run("service", "logs", "--raw", "web")
    assert (raw.exit, raw.stdout, raw.stderr) == (1, "hello\n", "Error grabbing logs: the node went away\n")


async def test_create_fails_if_the_service_is_removed_during_the_wait(pyswarm, cluster):
    async with pyswarm.on_a_terminal("service", "create", "--name", "web", *NOWHERE, "busybox") as terminal:
        await terminal.shows("1/1: no suitable node")
        await cluster.control.remove_service(cluster.store.service_by_name("web").id)
        assert await terminal.ended() == 1
        await terminal.shows("not found")


async def test_command_prints_no_error_if_its_pipe_is_closed(pyswarm, cluster, socket_path):
    await pyswarm("service", "create", "-d", "--name", "web", "busybox")
    (task,) = cluster.tasks.values()
    cluster.lines = [LogLine(task.service_id, task.node_id, task.id, START, False, b"x" * 1000 + b"\n")] * 500
    command = " ".join([*COMMAND, "-H", f"unix://{socket_path}", "service", "logs", "web"])
    process = await asyncio.create_subprocess_shell(
        f"{command} | head -n 1", stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.PIPE
    )
    stdout, stderr = await process.communicate()
    assert stdout.count(b"\n") == 1
    assert stderr == b""
