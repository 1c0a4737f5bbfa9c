"""Tests events, logs, `docker exec`, `port-forward`, the history of a service and the dashboard on five hosts.

The ids in the test names refer to docs/internals/swarm-behaviour.md.
"""

import asyncio
import json
import os
import shlex
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any

import aiohttp
import pytest

from pyswarm.tools.dev import Host
from tests.support.lab.cluster import HOST_NETWORK, PYSWARM, Cluster, end, fetch, ignoring_errors
from tests.support.system.namespaces import thread_in
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.release, pytest.mark.timeout(300)]
SOCKET = ("-H", "unix:///run/pyswarm/pyswarm.sock")
HIDDEN = 80
"""The port of a server that can be reached only from its own container, at 127.0.0.1."""
SERVE = f"mkdir -p /www && hostname > /www/index.html && exec httpd -f -p 127.0.0.1:{HIDDEN} -h /www"
TIMEOUT = 30.0
TALK = "for number in $(seq 10); do echo $number $HOSTNAME; sleep 0.3; done; exec sleep 1000"


def docker(cluster: Cluster, host: str, *arguments: str) -> list[str]:
    done = cluster.host(host).run("docker", *SOCKET, *arguments, timeout=120)
    return (done.stdout + done.stderr).decode().splitlines()


class Output:
    """Runs a docker command and collects its output while it runs."""

    def __init__(self, cluster: Cluster, host: str, *arguments: str) -> None:
        command = cluster.host(host).command("docker", *SOCKET, *arguments)
        self._process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        assert self._process.stdout is not None
        self._descriptor = self._process.stdout.fileno()
        os.set_blocking(self._descriptor, False)
        self._data = b""

    @property
    def lines(self) -> list[str]:
        with suppress(BlockingIOError):
            while data := os.read(self._descriptor, 65536):
                self._data += data
        return self._data.decode().split("\n")[:-1]

    def end(self) -> None:
        end(self._process)


@contextmanager
def following(cluster: Cluster, host: str, *arguments: str) -> Iterator[Output]:
    output = Output(cluster, host, *arguments)
    try:
        yield output
    finally:
        print(*output.lines, sep="\n")  # pytest shows this if the test fails
        output.end()


@pytest.fixture(scope="module")
def talking(cluster: Cluster) -> Cluster:
    """Run the service `talk` on all nodes. Each of its tasks prints ten lines."""
    placed = (*HOST_NETWORK, "--mode", "global", "--hostname", "{{.Node.Hostname}}")
    cluster.pyswarm("m1", "service", "create", "--name", "talk", *placed, "busybox", "sh", "-c", TALK)
    return cluster


def test_follower_streams_events_of_the_cluster_and_of_its_own_engine(cluster: Cluster) -> None:
    follower = cluster.follower()
    with following(cluster, follower, "events", "--format", "json") as output:

        def has_started() -> bool:
            """Cause an event, and return whether the stream shows one.

            The stream shows only events that happen after its start.
            """
            cluster.pyswarm("m1", "node", "update", "--label-add", f"at={time.monotonic()}", "w2")
            return bool(output.lines)

        wait_for("the event stream has started", ignoring_errors(has_started))
        here = (*HOST_NETWORK, "--constraint", f"node.hostname=={follower}")
        cluster.pyswarm("m1", "service", "create", "--name", "web", *here, "busybox", "sleep", "1000")

        def shown() -> set[tuple[str, str, str]]:
            events = [json.loads(line) for line in output.lines]
            return {(event["Type"], event["Action"], event["scope"]) for event in events}

        expected = {("service", "create", "swarm"), ("container", "start", "local")}
        wait_for("both events are shown", lambda: shown() >= expected)
    node, begin = cluster.nodes()["w1"], str(int(time.time()))
    cluster.pyswarm("m1", "node", "update", "--availability", "pause", "w1")
    cluster.pyswarm("m1", "node", "update", "--availability", "active", "w1")
    for host in ("m1", "m2", "m3"):
        bounds = ("--since", begin, "--until", "0s", "--filter", f"node={node['ID']}", "--filter", "event=update")

        def shows_update(host: str = host, bounds: tuple[str, ...] = bounds) -> bool:
            """Return whether the update is shown.

            A new update is not shown at once, because `--until 0s` excludes events of the current second.
            """
            output = "\n".join(docker(cluster, host, "events", *bounds))
            return "availability.new=pause, availability.old=active" in output

        wait_for(f"{host} shows the past update", shows_update)
    cluster.pyswarm("m1", "service", "rm", "web")


def test_LOG_01_log_is_sorted_and_names_a_frozen_host(talking: Cluster) -> None:
    follower = talking.follower()

    def complete_log() -> list[str]:
        lines = docker(talking, follower, "service", "logs", "--timestamps", "talk")
        return lines if len(lines) == 50 else []

    lines = wait_for("the log has ten lines of each host", ignoring_errors(complete_log))
    stamps = [line.split(" ", 1)[0] for line in lines]
    assert stamps == sorted(stamps)
    frozen = talking.host("w2")
    frozen.freeze()
    try:
        done = talking.host(follower).run("docker", *SOCKET, "service", "logs", "talk", check=False, timeout=120)
    finally:
        frozen.thaw()
    assert done.returncode == 1
    assert b"incomplete log from node w2" in done.stderr
    lines = (done.stdout + done.stderr).decode().strip().splitlines()
    assert len([line for line in lines if "incomplete" not in line]) == 40
    talking.wait_ready(5)


def test_LOG_02_followed_log_includes_new_tasks(cluster: Cluster) -> None:
    service = "late"
    follower = cluster.follower()
    talk = ("busybox", "sh", "-c", "echo I am $HOSTNAME; exec sleep 1000")
    flags = (*HOST_NETWORK, "--hostname", "{{.Node.Hostname}}")
    cluster.pyswarm("m1", "service", "create", "--name", service, *flags, *talk)
    with following(cluster, follower, "service", "logs", "--follow", "--raw", service) as output:

        def shown() -> list[str]:
            return sorted(line for line in output.lines if line.startswith("I am "))

        wait_for("the line of the first task is shown", lambda: len(shown()) == 1)
        cluster.pyswarm("m1", "service", "scale", f"{service}=3")
        wait_for("the lines of all three tasks are shown", lambda: len(shown()) == 3)
        found = shown()
    cluster.pyswarm("m1", "service", "rm", service)
    assert len(set(found)) == 3


def test_exec_runs_a_command_in_a_tasks_container(talking: Cluster) -> None:
    for host in ("m1", "w1"):
        (container,) = docker(talking, host, "ps", "--quiet", "--filter", "name=talk")
        assert docker(talking, host, "exec", container, "echo", "hello") == ["hello"]


@contextmanager
def running(host: Host, *command: str) -> Iterator[str]:
    """Run a command on the host until the end of the block. Yield the first line of its output."""
    with subprocess.Popen(
        host.command(*command), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True
    ) as process:
        assert process.stdout is not None
        try:
            yield process.stdout.readline().strip()
        finally:
            end(process)


@contextmanager
def forwarded(cluster: Cluster, manager: str, target: str) -> Iterator[tuple[str, int]]:
    """Forward a port of the manager to the port HIDDEN of the target. Yield the manager's address and the port."""
    host = cluster.host(manager)
    with running(host, PYSWARM, "port-forward", "--address", host.address, target, f":{HIDDEN}") as line:
        address, _, port = line.partition(" ")[0].partition(":")
        yield address, int(port)


def test_port_is_forwarded_to_any_node_and_the_history_names_a_killed_task(cluster: Cluster) -> None:
    placed = ("--constraint", "node.role==worker", "--replicas-max-per-node", "1", "--restart-delay", "0s")
    cluster.pyswarm("m1", "service", "create", "--name", "db", "--replicas", "2", *placed, "busybox", "sh", "-c", SERVE)
    hosts = {node["ID"]: name for name, node in cluster.nodes().items()}
    slots = {task["Slot"]: hosts[task["NodeID"]] for task in cluster.wait_running("db", 2)}
    first = cluster.host(slots[1])
    containers = {slot: cluster.containers(host)[0] for slot, host in slots.items()}
    with forwarded(cluster, "m1", "db.2") as (address, port):
        assert fetch(address, port, TIMEOUT) == containers[2][:12]
    with forwarded(cluster, cluster.follower(), "db") as (address, port):
        assert fetch(address, port, TIMEOUT) == containers[1][:12]
        first.run("docker", "kill", containers[1])
        assert wait_for("another task answers", lambda: fetch(address, port, TIMEOUT)) != containers[1][:12]

    def failure() -> str:
        found = json.loads(cluster.pyswarm("m3", "service", "history", "--format", "json", "db"))
        return next((event["Details"] for event in found["Events"] if event["Event"] == "failed"), "")

    wanted = f"db.1 on {first.name}: task: non-zero exit (137)"
    assert wait_for("the history shows the failure", ignoring_errors(failure)) == wanted
    cluster.pyswarm("m1", "service", "rm", "db")


class Tab:
    """Speaks to the dashboard like its page in a browser."""

    def __init__(self, socket: aiohttp.ClientWebSocketResponse, key: str) -> None:
        self._socket = socket
        self._key = key

    async def find(self, page: str, pick: Callable[[Any], Any]) -> Any:
        """Open a page, and return the first true result of `pick`, which gets each message of the dashboard."""
        await self._socket.send_json({"key": self._key, "page": page})
        async with asyncio.timeout(2 * TIMEOUT):
            while not (found := pick(await self._socket.receive_json())):
                pass
        return found


async def read_dashboard(address: str) -> str:
    """Wait until one log has lines of w1 and w2. Return the command that opens a shell in the task on w2."""
    base, _, token = address.partition("/#")
    nodes = set()

    def has_both_nodes(message: Any) -> bool:
        nodes.update(line.get("node") for line in message.get("log", {}).get("lines", ()))
        return nodes >= {"w1", "w2"}

    def link_to_task(message: Any) -> str:
        tables = [part for part in message.get("view", {}).get("parts", ()) if part["kind"] == "table"]
        names = [row["cells"][0] for table in tables for row in table["rows"]]
        return next((name["to"] for name in names if name["text"] == "talk.w2"), "")

    def shell_command(message: Any) -> str:
        view = message.get("view", {})
        actions = view["heading"]["actions"] if view.get("title") == "talk.w2" else None
        buttons = actions["buttons"] if actions else ()  # a task that does not run has no actions
        return next((button["command"] for button in buttons if button["name"] == "shell"), "")

    async with aiohttp.ClientSession() as session:
        async with session.post(f"{base}/session", json={"token": token}) as response:
            key = (await response.json())["key"]
        async with session.ws_connect(f"{base}/live", headers={"Origin": base}) as socket:
            tab = Tab(socket, key)
            await tab.find("/service/talk/logs", has_both_nodes)
            task = await tab.find("/service/talk", link_to_task)
            return str(await tab.find(task, shell_command))


def test_dashboard_shows_one_log_of_two_nodes_and_opens_a_shell_on_another_node(talking: Cluster) -> None:
    m1 = talking.host("m1")
    with running(m1, PYSWARM, "dashboard") as address, thread_in(f"/proc/{m1.pid}/ns/net") as inside:
        command = inside.submit(asyncio.run, read_dashboard(address)).result()
    shell = m1.run(*shlex.split(command), input=b"hostname\n")
    assert shell.stdout == b"w2\n"
