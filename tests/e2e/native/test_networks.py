"""Networks between both kinds of node.

m1 has an engine. w1 has none, and has a firewall and a stub resolver. w2 uses the native executor beside a running
engine. w3 is outside the cluster: it is a client, and the DNS server of all hosts.
"""

import os
import signal
import sys
from collections.abc import Iterator
from contextlib import closing
from functools import partial

import pytest

from core.settings.routes import ROUTER_NAME
from pyswarm.tools.dev import Host
from pyswarm.tools.dev.hardened import REAL_SERVERS
from tests.support.fixtures import spoils_fixtures
from tests.support.lab.cluster import PLAIN_NETWORKS, Cluster, new_hosts
from tests.support.lab.containers import ANSWER, ECHO, SERVER, Container, Talk, python, task_containers
from tests.support.lab.encrypted_traffic import address_of, captured, in_container, on_host
from tests.support.lab.encryption import MARKER
from tests.support.lab.name_lookups import ASK, SERVE, Question, name_server, replies
from tests.support.lab.routes import create_backend, wait_for_status
from tests.support.system.namespaces import ask, ask_again, serve, udp_client
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800)]

NODES, NATIVE = ("m1", "w1", "w2"), ("w1", "w2")
QUERIES = "/run/queries"
SLEEP = ("busybox", "sleep", "100000")
GLOBAL, ON_NATIVE = "--mode=global", "--constraint=node.hostname!=m1"
OUTSIDE_PORT, OWN_PORT = 7000, 91


def start_beside_engine(host: Host) -> None:
    (host.disk / "native").touch()  # the host has booted with an engine, which keeps running
    host.load_image(None)
    host.start_daemon()


def create(cluster: Cluster, name: str, *arguments: str) -> None:
    quick = ("--detach", "--restart-delay=0s", "--stop-grace-period=1s")
    cluster.pyswarm("m1", "service", "create", *quick, f"--name={name}", *arguments)


def addresses(cluster: Cluster, service: str, network: str) -> set[str]:
    attachments = [item for task in cluster.running(service) for item in task["NetworksAttachments"]]
    found = [item["Addresses"] for item in attachments if item["Network"]["Spec"]["Name"] == network]
    return {address.partition("/")[0] for own in found for address in own}


def from_outside(cluster: Cluster, address: str, port: int, udp: bool = False) -> str:
    def request() -> str:
        if not udp:
            return ask(address, port).strip()
        with closing(udp_client(address, port)) as client:
            return ask_again(client)

    return on_host(cluster.host("w3"), request)


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """`server` has a task on each node, in `back` and `front`. `plain` has one without networks on the native nodes."""
    with new_hosts(1, 3, hardened=["w1"], native=["w1", "w3"]) as cluster:
        outside = cluster.host("w3")
        setting = f"nameserver {outside.address}\n"
        cluster.host("w1").path(str(REAL_SERVERS)).write_text(setting)
        for host in map(cluster.host, ("m1", "w2")):
            host.path("/run/resolv.conf").write_text(setting)
            host.run("mount", "--bind", "/run/resolv.conf", "/etc/resolv.conf")
        on_host(outside, lambda: serve("outside", OUTSIDE_PORT))
        with name_server(outside.command(*python(SERVE, outside.address, QUERIES))):
            start_beside_engine(cluster.host("w2"))
            wait_for("the daemon answers", cluster.api("w2").is_up)
            cluster.form(PLAIN_NETWORKS, hosts=cluster.hosts[:3])
            for flags in (("--ipv6", "back"), ("front",), ("--internal", "inside")):
                cluster.pyswarm("m1", "network", "create", *flags)
            ports = (f"8080:{ANSWER}", f"8081:{OWN_PORT}", f"8081:{OWN_PORT}/udp")
            flags = ("--network=back", "--network=front", *(f"--publish={port}" for port in ports))
            create(cluster, "server", GLOBAL, *flags, *SERVER)
            own = [f"--publish=mode=host,published=8082,target={OWN_PORT},protocol={name}" for name in ("tcp", "udp")]
            create(cluster, "plain", GLOBAL, ON_NATIVE, *own, "--host=node:host-gateway", *SERVER)
            for service, count in (("server", 3), ("plain", 2)):
                for task in task_containers(cluster, service, count):
                    in_container(task, partial(serve, task.host.name, OWN_PORT))
            assert not cluster.host("w2").run("docker", "ps", "--all", "--quiet").stdout
            yield cluster


@pytest.mark.release
def test_names_and_virtual_ips_lead_to_the_tasks_of_all_nodes(cluster: Cluster) -> None:
    tasks = task_containers(cluster, "server", 3)
    for client in tasks:
        assert client.resolve("tasks.server.back") == addresses(cluster, "server", "back")
        virtual_ips = client.resolve("server.back") | client.resolve("server.front")
        assert len(virtual_ips) == 3
        for name in ("server", *virtual_ips):
            assert client.ask(name, 40) == {task.id for task in tasks}


@pytest.mark.nightly
@pytest.mark.parametrize("tcp", [False, True], ids=["UDP", "TCP"])
def test_dns_at_dockers_address_resolves_tasks_and_outside_names(cluster: Cluster, tcp: bool) -> None:
    for client in task_containers(cluster, "server", 3):
        own, other = replies(client.python(ASK), [Question("tasks.server.front", tcp=tcp), Question("www.example")])
        assert set(own.values) == addresses(cluster, "server", "front")
        assert other.values == [cluster.host("w3").address]


@pytest.mark.nightly
def test_routing_mesh_keeps_the_address_of_the_client(cluster: Cluster) -> None:
    expected = {f"{name} {cluster.host('w3').address}" for name in NODES}
    for host in map(cluster.host, NODES):
        for udp in (False, True):
            assert {from_outside(cluster, host.address, 8081, udp) for _ in range(40)} == expected
    ports = {(cluster.host(name).address, 8080) for name in NODES}
    for client in (*task_containers(cluster, "server", 3), *task_containers(cluster, "plain", 2)):
        assert client.reached(ports) == ports


@pytest.mark.nightly
def test_host_mode_ports_answer_all_clients(cluster: Cluster) -> None:
    for host in map(cluster.host, NATIVE):
        for udp in (False, True):
            assert from_outside(cluster, host.address, 8082, udp) == f"{host.name} {cluster.host('w3').address}"
        assert on_host(host, lambda: ask("127.0.0.1", 8082)).startswith(host.name)
    ports = {(cluster.host(name).address, 8082) for name in NATIVE}
    for client in (*task_containers(cluster, "server", 3), *task_containers(cluster, "plain", 2)):
        assert client.reached(ports) == ports
    for client in task_containers(cluster, "plain", 2):
        assert client.reached([("node", 8082)])


@pytest.mark.nightly
def test_host_mode_port_gets_a_free_number_and_is_reserved(cluster: Cluster) -> None:
    create(cluster, "any", "--constraint=node.hostname==w1", f"--publish=mode=host,target={ANSWER}", *SERVER)
    (task,), (status,) = task_containers(cluster, "any", 1), cluster.running("any")
    (port,) = status["Status"]["PortStatus"]["Ports"]
    assert from_outside(cluster, task.host.address, port["PublishedPort"]) == task.id
    bind = f"import socket; socket.create_server(('', {port['PublishedPort']}))"
    assert b"already in use" in task.host.run(sys.executable, "-c", bind, check=False).stderr
    assert task.run("ls /proc/1/fd") == task_containers(cluster, "server", 3)[1].run("ls /proc/1/fd")
    cluster.pyswarm("m1", "service", "rm", "any")
    wait_for("the port is free", lambda: not task.host.run(sys.executable, "-c", bind, check=False).returncode)


@pytest.mark.nightly
def test_tasks_reach_the_outside_with_the_address_of_their_node(cluster: Cluster) -> None:
    create(cluster, "on-host", GLOBAL, ON_NATIVE, "--network=host", *SLEEP)
    for service, count in (("server", 3), ("plain", 2), ("on-host", 2)):
        for task in task_containers(cluster, service, count):
            response = task.run(f"nc -w 5 www.example {OUTSIDE_PORT} </dev/null")
            assert (service, response) == (service, [f"outside {task.host.address}"])
    cluster.pyswarm("m1", "service", "rm", "on-host")


@pytest.mark.nightly
def test_internal_network_has_no_way_out_and_networks_are_isolated(cluster: Cluster) -> None:
    create(cluster, "closed", GLOBAL, "--network=inside", f"--publish=8083:{ANSWER}", *SERVER)
    closed, plain = task_containers(cluster, "closed", 3), task_containers(cluster, "plain", 2)
    servers = {(address, ANSWER) for name in ("back", "front") for address in addresses(cluster, "server", name)}
    outside = {(cluster.host("w3").address, OUTSIDE_PORT), *((cluster.host(name).address, 8082) for name in NATIVE)}
    for task in closed:
        assert task.ask("closed", 40) == {other.id for other in closed}
        assert task.reached(servers | outside) == set()
        assert replies(task.python(ASK), [Question("secret.example")])[0].code == "SERVFAIL"
        assert from_outside(cluster, task.host.address, 8083) in {other.id for other in closed}
    for task, neighbour in zip(plain, task_containers(cluster, "server", 3)[1:], strict=True):
        own = {(address_of(task), ANSWER)}
        assert task.reached(servers | own) == own
        assert neighbour.reached(own) == set()
    cluster.pyswarm("m1", "service", "rm", "closed")


@pytest.mark.nightly
def test_containers_of_an_engine_on_the_same_host_keep_working_and_are_isolated(cluster: Cluster) -> None:
    host = cluster.host("w2")
    host.run("iptables", "-P", "FORWARD", "DROP")  # as after an engine has turned on forwarding
    host.run("docker", "network", "create", "local")
    host.run("docker", "run", "-d", "--name=other", "--network=local", f"--publish=8090:{ANSWER}", *SERVER)
    other, task = Container(host, "other"), task_containers(cluster, "plain", 2)[1]
    outside, published = (cluster.host("w3").address, OUTSIDE_PORT), (host.address, 8090)
    own = {container: (address_of(container), ANSWER) for container in (other, task)}
    for container in own:
        assert container.reached([outside, published, *own.values()]) == {outside, published, own[container]}
    assert other.reached([(host.address, 8080), (host.address, 8082)]) == {(host.address, 8080), (host.address, 8082)}
    host.run("docker", "rm", "--force", "other")


@pytest.mark.nightly
def test_dns_server_in_the_own_network_is_asked(cluster: Cluster) -> None:
    server = task_containers(cluster, "server", 3)[0]
    (address,) = server.resolve(f"{server.id}.front")
    create(cluster, "asks", GLOBAL, ON_NATIVE, "--network=front", f"--dns={address}", *SLEEP)
    with name_server(server.python(SERVE, address, QUERIES)):
        for client in task_containers(cluster, "asks", 2):
            assert client.reached([("www.example", ANSWER), ("server", ECHO)]) == {
                ("www.example", ANSWER),
                ("server", ECHO),
            }
    cluster.pyswarm("m1", "service", "rm", "asks")


@pytest.mark.nightly
def test_encrypted_network_hides_its_packets(cluster: Cluster) -> None:
    cluster.pyswarm("m1", "network", "create", "--opt=encrypted", "secret")
    create(cluster, "hidden", GLOBAL, "--network=secret", *SERVER)
    with captured(cluster.host("w1")) as capture:
        for client in task_containers(cluster, "hidden", 3):
            for address in addresses(cluster, "hidden", "secret"):
                script = f"(echo {MARKER.decode()}; sleep 0.5) | timeout 9 nc -w 5 {address} {ECHO}"
                wait_for("the task answers", lambda client=client, script=script: MARKER.decode() in client.run(script))
    assert capture.frames
    assert not capture.count(MARKER)
    cluster.pyswarm("m1", "service", "rm", "hidden")
    cluster.pyswarm("m1", "network", "rm", "secret")


@pytest.mark.nightly
def test_route_reaches_a_task_through_routers_on_both_kinds_of_node(cluster: Cluster) -> None:
    create_backend(cluster, "web", "--route=host=shop.test,port=80", "--constraint=node.hostname==w1")
    cluster.pyswarm("m1", "router", "update", "--replicas=3")
    assert len({task["NodeID"] for task in cluster.wait_running(ROUTER_NAME, 3)}) == 3
    for host in map(cluster.host, NODES):
        for _ in range(10):
            wait_for_status(host, "https://shop.test/")
    cluster.pyswarm("m1", "service", "rm", "web")


@pytest.mark.nightly
def test_connections_and_ports_outlive_the_daemon_and_a_flushed_firewall(cluster: Cluster) -> None:
    host, outside = cluster.host("w1"), (cluster.host("w3").address, OUTSIDE_PORT)
    client, plain = task_containers(cluster, "server", 3)[1], task_containers(cluster, "plain", 2)[0]

    def works() -> bool:
        is_open = from_outside(cluster, host.address, 8082).startswith("w1")
        return (
            is_open and all(task.reached([outside]) for task in (client, plain)) and len(client.ask("server", 40)) == 3
        )

    with closing(Talk(client, "server")) as talk:
        os.kill(cluster.daemon("w1"), signal.SIGKILL)
        assert works()
        cluster.start_daemons("w1")
        create(cluster, "later", "--constraint=node.hostname==w1", *SERVER)
        (later,) = task_containers(cluster, "later", 1)
        assert later.ask(address_of(plain)) == {plain.id}
        assert works()
        assert talk.continues()
    assert "another program changed" not in cluster.pyswarm("w1", "info")
    host.run("sh", "-c", "nft flush ruleset; iptables -F; iptables -P FORWARD DROP; iptables -P INPUT ACCEPT")
    wait_for("the repair is reported", lambda: "chains in iptables" in cluster.pyswarm("w1", "info"))
    assert works()


@pytest.mark.nightly
@spoils_fixtures
def test_leaving_node_removes_its_links_and_rules(cluster: Cluster) -> None:
    for name in NATIVE:
        cluster.pyswarm(name, "leave")
        state = cluster.host(name).run("sh", "-c", "ip -brief link; nft list ruleset; iptables -S; ip6tables -S")
        lines = state.stdout.decode().lower().splitlines()
        assert [line for line in lines if any(word in line for word in ("psw", "pvx", "veth", "pyswarm"))] == []
