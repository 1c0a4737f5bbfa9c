"""Tasks that mount the engine's socket or a socket of pyswarm, on real hosts.

The tasks only sleep. Requests go through their mounts, by way of /proc/PID/root.
"""

import os
import signal
import stat
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from core.errors import PyswarmError
from core.settings.socket_mounts import LABEL
from identity.files import Locked
from pyswarm.client.connection import Client
from pyswarm.daemon.node.keychain import load_keychain
from pyswarm.tools.dev.init import ENGINE_SOCKET
from tests.support.fixtures import spoils_fixtures
from tests.support.lab.cluster import HOST_NETWORK, LONG_HEARTBEAT, Cluster, ignoring_errors, new_hosts
from tests.support.waiting import wait_for

pytestmark = pytest.mark.lab
SOURCES = {
    "docker": "/var/run/docker.sock",
    "link": "/run/link-to-docker.sock",
    "pyswarm": "/run/pyswarm/pyswarm.sock",
    "discovery": "/run/pyswarm/discovery.sock",
}
"""By the name of the mount's target."""
GROUP = 4321


@pytest.fixture(scope="module")
def hosts() -> Iterator[Cluster]:
    """Return a manager with the service `tool`, and a worker with the service `agent`."""
    with new_hosts(managers=1, workers=1) as cluster:
        cluster.form(*LONG_HEARTBEAT)
        for host in cluster.hosts:
            host.run("ln", "-s", "docker.sock", SOURCES["link"])
            os.chown(host.path(ENGINE_SOCKET), 0, GROUP)
        create(cluster, "agent", "w1", ["docker"])
        create(cluster, "tool", "m1", list(SOURCES))
        for service in ("agent", "tool"):
            cluster.wait_running(service, 1)
        yield cluster


def create(cluster: Cluster, service: str, node: str, targets: list[str], *flags: str) -> str:
    mounts = [f"--mount=type=bind,src={SOURCES[target]},dst=/{target},readonly" for target in targets]
    flags += ("--constraint", f"node.hostname=={node}", "--restart-delay", "0s", "--stop-grace-period", "0s")
    command = ("service", "create", "--detach", "--no-resolve-image", "--name", service, *HOST_NETWORK, *mounts, *flags)
    return cluster.pyswarm("m1", *command, "busybox", "sleep", "3600")


def mounted(cluster: Cluster, node: str, task: Any, target: str) -> Path:
    """Return the path on this machine of a socket in the task's container."""
    return cluster.host(node).path(f"/proc/{task['Status']['ContainerStatus']['PID']}/root/{target}")


def client(cluster: Cluster, node: str, task: Any, target: str) -> Client:
    return Client(f"unix://{mounted(cluster, node, task, target)}")


def is_pyswarm(api: Client) -> bool:
    return bool(api.get("/version")["Platform"]["Name"] == "pyswarm")


def service_names(api: Client) -> set[str]:
    return {service["Spec"]["Name"] for service in api.get("/services")}


def replacement(cluster: Cluster, service: str, old: str) -> Any:
    def find() -> Any:
        return next((task for task in cluster.running(service) if task["ID"] != old), None)

    return wait_for(f"a new task of {service}", ignoring_errors(find))


def holders(cluster: Cluster, node: str) -> set[int]:
    return {pid for pid, command in cluster.host(node).processes().items() if "socket_holder" in command}


def kill_daemon(cluster: Cluster, node: str) -> None:
    os.kill(cluster.daemon(node), signal.SIGKILL)
    wait_for("the daemon's socket refuses connections", ignoring_errors(lambda: not cluster.api(node).is_up()))


def test_mounts_lead_to_pyswarm_with_the_group_and_mode_of_the_hosts_socket(hosts: Cluster) -> None:
    (task,) = hosts.running("tool")
    assert [mount["Source"] for mount in task["Spec"]["ContainerSpec"]["Mounts"]] == list(SOURCES.values())
    for target in SOURCES:
        assert "tool" in service_names(client(hosts, "m1", task, target))
    found = {target: mounted(hosts, "m1", task, target).stat() for target in SOURCES}
    assert {target: (file.st_gid, stat.S_IMODE(file.st_mode)) for target, file in found.items()} == {
        "docker": (GROUP, 0o660),
        "link": (GROUP, 0o660),
        "pyswarm": (0, 0o660),
        "discovery": (0, 0o666),
    }
    with pytest.raises(PyswarmError, match="discovery socket does not allow GET"):
        client(hosts, "m1", task, "discovery").get("/secrets")


def test_streams_of_the_docker_command_pass_through_the_mount(hosts: Cluster) -> None:
    (task,) = hosts.running("tool")
    docker = ("docker", "--host", f"unix:///proc/{task['Status']['ContainerStatus']['PID']}/root/docker")
    run = hosts.host("m1").run
    assert run(*docker, "exec", "-i", "agent.1", "cat", input=b"to the worker").stdout == b"to the worker"
    plain = ("run", "--rm", "-i", *HOST_NETWORK, "-v", "/var/run/docker.sock:/docker", "busybox", "cat")
    done = run(*docker, *plain, input=b"attached")
    assert done.stdout == b"attached"
    assert b"/var/run/docker.sock is the node's Docker Engine" in done.stderr
    assert b"container attach" in run(*docker, "events", "--since", "5m", "--until=-1s").stdout


def test_mount_on_a_worker_shows_its_containers_but_not_the_cluster(hosts: Cluster) -> None:
    (task,) = hosts.running("agent")
    api = client(hosts, "w1", task, "docker")
    assert len(api.get("/containers/json")) == 1
    with pytest.raises(PyswarmError, match="Worker nodes can't be used to view or modify cluster state"):
        api.get("/services")


def test_label_selects_the_engine(hosts: Cluster) -> None:
    assert "pyswarm's API" not in create(hosts, "plain", "w1", ["docker"], "--container-label", f"{LABEL}=engine")
    (task,) = hosts.wait_running("plain", 1)
    assert mounted(hosts, "w1", task, "docker").samefile(hosts.host("w1").path(ENGINE_SOCKET))
    hosts.pyswarm("m1", "service", "rm", "plain")
    container = task["Status"]["ContainerStatus"]["ContainerID"]
    wait_for("the container has ended", lambda: container not in hosts.containers("w1"))


def test_calls_wait_for_a_killed_daemon_and_the_task_keeps_running(hosts: Cluster) -> None:
    states = {each["ID"]: each["Status"]["State"] for each in hosts.tasks("tool")}
    (task,) = hosts.running("tool")
    kill_daemon(hosts, "m1")
    hosts.host("m1").run("rm", "-r", "/run/pyswarm")
    with ThreadPoolExecutor() as pool:
        calls = [pool.submit(service_names, client(hosts, "m1", task, target)) for target in SOURCES]
        hosts.start_daemons("m1")
        assert all("tool" in call.result() for call in calls)
    assert {each["ID"]: each["Status"]["State"] for each in hosts.tasks("tool")} == states


def test_task_is_replaced_if_its_socket_is_lost(hosts: Cluster) -> None:
    (old,) = hosts.running("tool")
    kill_daemon(hosts, "m1")
    for pid in holders(hosts, "m1"):
        os.kill(pid, signal.SIGKILL)
    hosts.start_daemons("m1")
    task = replacement(hosts, "tool", old["ID"])
    for target in SOURCES:
        assert "tool" in service_names(client(hosts, "m1", task, target))


def test_locked_manager_answers_with_its_error_and_keeps_the_socket(hosts: Cluster) -> None:
    (task,) = hosts.running("tool")
    api = client(hosts, "m1", task, "docker")
    hosts.pyswarm("m1", "update", "--autolock")
    key = hosts.pyswarm("m1", "unlock-key", "-q")
    wait_for("the key on disk is encrypted", lambda: is_encrypted(hosts, "m1"))
    hosts.stop_daemon("m1")
    hosts.start_daemons("m1")
    with pytest.raises(PyswarmError, match="needs to be unlocked"):
        api.get("/services")
    hosts.pyswarm("m1", "unlock", input=key.encode())
    assert "tool" in wait_for("the manager answers", ignoring_errors(lambda: service_names(api)))
    hosts.pyswarm("m1", "update", "--autolock=false")
    wait_for("the key on disk is not encrypted", lambda: not is_encrypted(hosts, "m1"))


def is_encrypted(cluster: Cluster, node: str) -> bool:
    try:
        load_keychain(cluster.host(node).path("/var/lib/pyswarm/certificates"), b"")
    except Locked:
        return True
    return False


def test_info_names_an_engine_in_swarm_mode_until_it_leaves_that_swarm(hosts: Cluster) -> None:
    worker = hosts.host("w1")
    worker.run("docker", "swarm", "init", "--advertise-addr", worker.address, "--data-path-port", "4790")
    assert "also part of a Docker Swarm" in hosts.pyswarm("w1", "info")
    worker.run("docker", "swarm", "leave", "--force")
    info = hosts.pyswarm("w1", "info")
    assert "Docker Swarm" not in info
    assert "Swarm: active" in info


@spoils_fixtures
def test_leave_ends_the_holder_processes(hosts: Cluster) -> None:
    assert holders(hosts, "w1")
    hosts.pyswarm("w1", "leave")
    wait_for("the holders have ended", lambda: not holders(hosts, "w1"))
