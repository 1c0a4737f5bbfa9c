"""A published port that another program has used stays free for it, until the user hands it over."""

import asyncio
import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from core.linux.listening import Owner, socket_units
from core.model import (
    ContainerStatus,
    IngressState,
    PortConfig,
    Protocol,
    PublishedPort,
    PublishMode,
    Task,
    TaskSpec,
    TaskStatus,
)
from ingress.foreign_ports import ForeignPorts
from tests.support.ports import free_port
from tests.support.servers.relays import Server, ask, published, relays
from tests.support.waiting import eventually

HOLD = """
import socket, sys
kind, address, port = int(sys.argv[1]), sys.argv[2], int(sys.argv[3])
held = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, kind)
held.bind((address, port))
if kind == socket.SOCK_STREAM:
    held.listen()
print(flush=True)
sys.stdin.read()
"""
CGROUP = Path("/proc/self/cgroup").read_text().strip()
"""The programs of these tests have this text in their cgroups, where a container's have its id."""
SOCKET_UNITS = """\
/run/dbus/system_bus_socket dbus.socket                 dbus.service
0.0.0.0:2222                ssh.socket                  ssh.service
[::]:9090                   cockpit.socket              cockpit.service
kobject-uevent 1            systemd-udevd-kernel.socket systemd-udevd.service
"""


@contextmanager
def program(name: str, port: int, address: str = "127.0.0.2", kind: int = socket.SOCK_STREAM) -> Iterator[None]:
    """Run a process with this name that listens on the port."""
    arguments = [name, "-IS", "-c", HOLD, str(int(kind)), address, str(port)]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(arguments, executable=os.path.realpath(sys.executable), **pipes) as process:
        assert process.stdout.readline()
        yield


def owners(foreign: ForeignPorts, *ports: PublishedPort) -> list[str]:
    return [error.owner for error in foreign.errors(ports)]


def in_mode_host(port: int) -> Task:
    return Task("task", ports=(PortConfig(published_port=port, publish_mode=PublishMode.HOST),))


@pytest.fixture
def port() -> PublishedPort:
    return PublishedPort("web", published_port=free_port())


@pytest.fixture
def foreign(tmp_path: Path) -> ForeignPorts:
    return ForeignPorts(tmp_path / "ports", tuple)


@pytest.mark.parametrize(
    ("protocol", "kind"), [(Protocol.TCP, socket.SOCK_STREAM), (Protocol.UDP, socket.SOCK_DGRAM)], ids=["tcp", "udp"]
)
async def test_port_is_kept_after_a_boot_until_it_is_no_longer_published(foreign, port, tmp_path, protocol, kind):
    port = replace(port, protocol=protocol)
    with program("nginx", port.published_port, kind=kind):
        await foreign.follow([port])
    after_boot = ForeignPorts(tmp_path / "ports", tuple)
    await after_boot.check_all(())
    await after_boot.follow([port])
    assert owners(after_boot, port) == ["nginx"]
    await after_boot.follow([])
    await after_boot.follow([port])
    assert owners(after_boot, port) == []


async def test_port_of_a_program_that_was_stopped_first_is_taken(foreign, port):
    with program("nginx", port.published_port):
        await foreign.check_all(())
    await foreign.follow([port])
    assert owners(foreign, port) == []


async def test_other_addresses_and_protocols_are_taken(foreign, port):
    ports = [replace(port, host_ip="127.0.0.3"), replace(port, protocol=Protocol.UDP)]
    with program("nginx", port.published_port):
        await foreign.follow(ports)
    assert owners(foreign, *ports) == []


async def test_socket_with_both_ip_versions_counts_once_the_relay_has_failed(foreign, port):
    port = replace(port, host_ip="127.0.0.2")
    with program("java", port.published_port, "::ffff:127.0.0.2"):
        await foreign.follow([port])
        await foreign.check_all([port.binding])
    assert owners(foreign, port) == ["java"]


async def test_port_of_the_ssh_server_is_kept_if_it_is_published_during_a_boot(foreign, port, tmp_path):
    with program("sshd", port.published_port):
        await foreign.check_all(())
    after_boot = ForeignPorts(tmp_path / "ports", tuple)
    await after_boot.follow([replace(port, takes_over=True)])
    assert owners(after_boot, port) == ["the SSH server"]


async def test_port_that_was_handed_over_is_taken_after_a_restart_without_a_leader(foreign, port, tmp_path):
    with program("sshd", port.published_port):
        await foreign.follow([port])
    foreign.handed_over = {port.published_port}
    await foreign.check_all(())
    assert owners(ForeignPorts(tmp_path / "ports", tuple), port) == []


async def test_former_port_of_the_ssh_server_is_free(foreign, port):
    for number in (port.published_port, free_port()):
        with program("sshd", number):
            await foreign.check_all(())
    await foreign.follow([port])
    assert owners(foreign, port) == []


async def test_migration_takes_the_port_of_docker_swarm(foreign, port):
    with program("dockerd", port.published_port):
        await foreign.follow([port])
        assert owners(foreign, port) == ["a container (dockerd)"]
        await foreign.follow([replace(port, takes_over=True)])
    await foreign.follow([port])
    assert owners(foreign, port) == []


async def test_port_of_a_removed_task_in_mode_host_is_taken(foreign, port):
    assert await foreign.refusal(in_mode_host(port.published_port)) == ""
    with program("docker-proxy", port.published_port):
        await foreign.follow([port])
    assert owners(foreign, port) == []


async def test_port_of_a_task_in_the_network_of_the_host_is_taken(port, tmp_path):
    status = TaskStatus(container=ContainerStatus(CGROUP))
    foreign = ForeignPorts(tmp_path / "ports", lambda: [Task(spec=TaskSpec(node_networks=("host",)), status=status)])
    with program("nginx", port.published_port):
        await foreign.follow([port])
    assert owners(foreign, port) == []


async def test_task_in_mode_host_is_refused_while_the_program_restarts(foreign, port):
    task = in_mode_host(port.published_port)
    with program("nginx", port.published_port):
        assert "kept for nginx" in await foreign.refusal(task)
    assert "kept for nginx" in await foreign.refusal(task)
    foreign.handed_over = {port.published_port}
    assert await foreign.refusal(task) == ""


@pytest.mark.parametrize("text", ["", "[]", '{"owners": [[1]], "ssh": []}'])
async def test_damaged_file_is_replaced(port, tmp_path, text):
    (tmp_path / "ports").write_text(text)
    with program("nginx", port.published_port):
        await ForeignPorts(tmp_path / "ports", tuple).follow([port])
    assert owners(ForeignPorts(tmp_path / "ports", tuple), port) == ["nginx"]


@pytest.mark.parametrize(
    ("owner", "name", "is_ssh_server"),
    [
        (Owner(7, ("sshd: /usr/sbin/sshd -D [listener] 0 of 10-100 startups",)), "sshd", True),
        (Owner(7, ("/usr/sbin/dropbear", "-p", "22")), "dropbear", True),
        (Owner(7, ("sshd: root@pts/0",)), "sshd", False),
        (Owner(7, ("nginx: master process /usr/sbin/nginx",)), "nginx", False),
        (Owner(1, ("/sbin/init",), unit=socket_units(SOCKET_UNITS)[2222]), "ssh.socket", True),
        (Owner(1, ("/sbin/init",), unit=socket_units(SOCKET_UNITS)[9090]), "cockpit.socket", False),
        (Owner(), "another program", False),
    ],
)
def test_owners_are_named_and_ssh_servers_are_recognized(owner: Owner, name: str, is_ssh_server: bool):
    assert (owner.name, owner.is_ssh_server) == (name, is_ssh_server)


@pytest.mark.slow
async def test_relay_takes_a_kept_port_only_after_the_handover() -> None:
    async with relays() as cluster:
        ports, other = await asyncio.gather(cluster.start(2), cluster.start(3))
        number, server = free_port(), await Server("a", 2).start()
        with program("nginx", number):
            await ports.apply(published(1, number, server))
        await other.apply(published(2, number, server))
        (error,) = (await ports.apply(published(2, number, server))).errors
        assert f"--take-port {number} " in error.message
        socket.create_server(("127.0.0.2", number)).close()
        assert await ask(3, number) == "a", "other nodes still reach the task"
        ports.hand_over({number})
        await eventually("the error has ended", lambda: not ports.unserved)
        await cluster.apply(published(3, number, server))
        assert await ask(2, number) == "a"


@pytest.mark.slow
async def test_program_on_the_port_of_the_relays_is_named() -> None:
    async with relays() as cluster:
        with program("nginx", cluster.relay_port):
            ports = await cluster.start(2)
            (error,) = (await ports.apply(IngressState(1))).errors
        assert error.message.endswith("another program on this node uses it (nginx)")
