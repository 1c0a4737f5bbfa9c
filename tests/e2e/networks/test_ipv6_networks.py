"""IPv6 connections between containers on two hosts. Each host runs a real Docker Engine."""

import os
import re
import signal
from collections.abc import Iterator

import pytest

from tests.support.lab.cluster import PLAIN_NETWORKS, Cluster, new_hosts
from tests.support.lab.containers import SERVER, containers
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]
DATA_PATH = {"m1": "198.18.0.1", "w1": "198.18.0.2"}


@pytest.fixture(scope="module")
def pair() -> Iterator[Cluster]:
    """Return two hosts. Each has a container of `web` and one of `client`, in a network with IPv6.

    The hosts have additional addresses for the packets between containers.
    """
    with new_hosts(managers=1, workers=1) as hosts:
        for name, address in DATA_PATH.items():
            hosts.host(name).run("ip", "address", "add", f"{address}/24", "dev", "eth0")
        hosts.init("m1", PLAIN_NETWORKS, "--data-path-addr", DATA_PATH["m1"])
        hosts.join("w1", "worker", AdvertiseAddr=hosts.host("w1").address, DataPathAddr=DATA_PATH["w1"])
        hosts.pyswarm("m1", "network", "create", "--ipv6", "back")
        flags = ("--detach", "--mode", "global", "--network", "back")
        hosts.pyswarm("m1", "service", "create", "--name", "web", *flags, *SERVER)
        hosts.pyswarm("m1", "service", "create", "--name", "client", *flags, "busybox", "sleep", "100000")
        hosts.wait_running("web", 2)
        hosts.wait_running("client", 2)
        yield hosts


def ipv6_of(addresses: list[str]) -> str:
    (found,) = (address.partition("/")[0] for address in addresses if ":" in address)
    return found


def virtual_ip(pair: Cluster) -> str:
    return ipv6_of([item["Addr"] for item in pair.api("m1").get("/services/web")["Endpoint"]["VirtualIPs"]])


def test_containers_reach_each_task_and_the_service(pair: Cluster) -> None:
    tasks = [ipv6_of(task["NetworksAttachments"][0]["Addresses"]) for task in pair.running("web")]
    servers = {container.id for container in containers(pair, "web", 2)}
    for client in containers(pair, "client", 2):
        assert {response for task in tasks for response in client.ask(task)} == servers
        assert client.ask(virtual_ip(pair), 20) == servers


def test_packets_between_nodes_use_the_data_path_addresses(pair: Cluster) -> None:
    for name, other in (("m1", "w1"), ("w1", "m1")):
        entries = pair.host(name).run("bridge", "fdb", "show").stdout.decode()
        assert set(re.findall(r"dst (\S+)", entries)) == {DATA_PATH[other]}


def test_names_resolve_to_ipv6_addresses(pair: Cluster) -> None:
    assert virtual_ip(pair) in containers(pair, "client", 2)[1].resolve("web")


@pytest.mark.nightly
def test_service_is_reachable_after_a_restart_of_the_engine(pair: Cluster) -> None:
    host = pair.host("w1")
    (engine,) = [pid for pid, command in host.processes().items() if command.startswith("dockerd")]
    os.kill(engine, signal.SIGKILL)
    host.start_engine()
    host.wait_for_engine()
    pair.wait_running("client", 2)
    pair.wait_running("web", 2)

    servers = {container.id for container in containers(pair, "web", 2)}
    client = containers(pair, "client", 2)[1]
    wait_for("both containers answer", lambda: client.ask(virtual_ip(pair), 20) == servers)
