"""The encryption of a cluster with default settings. Its nodes use wireguard-go."""

import json
import os
import socket
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from io import BytesIO
from itertools import permutations
from pathlib import Path

import pytest

from core.model.tunnels import PORT
from core.ports import DATA_PATH_PORT
from core.settings.routes import ROUTER_NAME
from manager.state.backup.sealed import unseal
from pyswarm.common.socket_path import DEFAULT_SOCKET
from pyswarm.tools.dev import Host
from tests.support.fixtures import spoils_fixtures
from tests.support.lab.cluster import Cluster, new_hosts
from tests.support.lab.containers import ECHO, SERVER, Container, Talk, containers
from tests.support.lab.encrypted_traffic import captured, stream
from tests.support.lab.encryption import MARKER
from tests.support.lab.routes import create_backend, curl, wait_for_status
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800)]

STATE = "/var/lib/pyswarm"
BACKUP = "/srv/host/backup"
PASSPHRASE = "a long passphrase"
SLEEP = ("busybox", "sleep", "100000")
QUICK = ("--detach", "--restart-delay=0s", "--stop-grace-period=1s")
STACK = {
    "services": {
        "db": {
            "image": "busybox",
            "command": SERVER[1:],
            "deploy": {"placement": {"constraints": ["node.hostname==w1"]}},
        },
        "app": {
            "image": "busybox",
            "command": SLEEP[1:],
            "deploy": {"placement": {"constraints": ["node.hostname==m1"]}},
        },
    }
}


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """The service `server` has a task on each node, in the network `back`."""
    with new_hosts(1, 2) as cluster:
        cluster.form()
        cluster.pyswarm("m1", "network", "create", "--attachable", "--ipv6", "back")
        cluster.pyswarm("m1", "service", "create", *QUICK, "--name=server", "--mode=global", "--network=back", *SERVER)
        cluster.wait_running("server", 3)
        yield cluster


def echoed(client: Container, name: str) -> bool:
    """Return whether the server `name` sends MARKER back."""
    return MARKER.decode() in client.run(f"(echo {MARKER.decode()}; sleep 1) | timeout 9 nc -w 5 {name} {ECHO}")


def public_keys(cluster: Cluster) -> dict[str, tuple[str, str]]:
    tunnels = {name: node["Tunnel"] for name, node in cluster.nodes().items()}
    return {name: (tunnel["PublicKey"], tunnel.get("NextPublicKey", "")) for name, tunnel in tunnels.items()}


def rotate(cluster: Cluster, *names: str) -> None:
    """Start a rotation of the root, and wait until these nodes have replaced their keys."""
    before = public_keys(cluster)
    cluster.pyswarm("m1", "ca", "--rotate", "--detach")
    wait_for_new_keys(cluster, {name: before[name][0] for name in names})


def wait_for_new_keys(cluster: Cluster, old: dict[str, str]) -> None:
    def are_replaced() -> bool:
        now = public_keys(cluster)
        return all(now[name][0] != key and not now[name][1] for name, key in old.items())

    wait_for("the keys are replaced", are_replaced)


def test_names_virtual_ips_ipv6_and_attached_containers_work(cluster: Cluster) -> None:
    servers, w2 = containers(cluster, "server", 3), cluster.host("w2")
    everyone = {server.id for server in servers}
    run = ("docker", "--host", f"unix://{DEFAULT_SOCKET}", "run", "-d", "--network=back", "--name=guest", *SERVER)
    with captured(cluster.host("m1")) as capture:
        guest = Container(w2, w2.run(*run).stdout.decode()[:12])
        assert servers[0].ask("guest") == {guest.id}
        assert guest.ask("server", 30) == everyone
        addresses = servers[0].resolve("tasks.server")
        assert sorted(":" in address for address in addresses) == [False] * 3 + [True] * 3
        for is_ipv6 in (False, True):
            assert {name for item in addresses if (":" in item) == is_ipv6 for name in servers[0].ask(item)} == everyone
        assert echoed(servers[0], "guest")
    w2.run("docker", "--host", f"unix://{DEFAULT_SOCKET}", "rm", "-f", "guest")
    assert (capture.count(MARKER), capture.to_port(DATA_PATH_PORT)) == (0, [])
    assert capture.to_port(PORT)
    assert "Encrypt Networks: true" in cluster.pyswarm("m1", "info")
    assert "Implementation:\twireguard-go" in cluster.pyswarm("m1", "node", "inspect", "--pretty", "w1")


@pytest.mark.nightly
@pytest.mark.parametrize("option", [None, "", "false"], ids=["default", "encrypted", "plain"])
def test_network_of_a_stack_is_encrypted_unless_it_opts_out(cluster: Cluster, tmp_path: Path, option: str) -> None:
    file, name = tmp_path / "compose.yml", f"stack{option}".lower()
    options = {} if option is None else {"encrypted": option}
    file.write_text(json.dumps({**STACK, "networks": {"default": {"driver_opts": options}}}))
    for _ in range(2):
        assert "differs" not in cluster.pyswarm("m1", "stack", "deploy", "--detach", "-c", str(file), name)
    for service in ("db", "app"):
        cluster.wait_running(f"{name}_{service}", 1)
    (app,) = containers(cluster, f"{name}_app", 1)
    with captured(cluster.host("w1")) as capture:
        wait_for("db responds", lambda: echoed(app, "db"))
    assert bool(capture.count(MARKER)) == (option == "false")
    cluster.pyswarm("m1", "stack", "rm", "--detach", name)


@pytest.mark.nightly
def test_published_port_is_encrypted_between_the_nodes_but_not_from_the_client(cluster: Cluster) -> None:
    flags = ("--name=published", f"--publish=8080:{ECHO}", "--constraint=node.hostname==w1")
    cluster.pyswarm("m1", "service", "create", *QUICK, *flags, *SERVER)
    cluster.wait_running("published", 1)
    entry, target = cluster.host("w2"), cluster.host("w1")

    def exchange() -> bool:
        with socket.create_connection((entry.address, 8080), timeout=5) as sock, sock.makefile("rb") as lines:
            sock.sendall(MARKER + b"\n")
            return bool(lines.readline()) and lines.readline().strip() == MARKER

    def uses_tunnel() -> bool:
        with captured(entry) as outside, captured(target) as inside:
            wait_for("a response", ignoring_os_errors(exchange))
        assert outside.count(MARKER)
        assert not inside.count(MARKER)
        return len(inside.to_port(PORT)) >= 3

    # The relay serves the port, over TLS, until the entry node has set up the ingress network.
    wait_for("the kernel forwards the connection, not the relay", uses_tunnel)
    cluster.pyswarm("m1", "service", "rm", "published")


def ignoring_os_errors(condition: Callable[[], bool]) -> Callable[[], bool]:
    def ask() -> bool:
        try:
            return condition()
        except OSError:
            return False

    return ask


@pytest.mark.nightly
def test_route_reaches_a_task_on_another_node_through_the_encrypted_ingress_network(cluster: Cluster) -> None:
    cluster.pyswarm("m1", "router", "update", "--replicas=1")
    create_backend(cluster, "web", "--route=host=shop.test,port=80")
    (router,) = cluster.wait_running(ROUTER_NAME, 1)
    cluster.pyswarm("m1", "service", "update", f"--constraint-add=node.id!={router['NodeID']}", "web")
    header = ("-H", f"X-Marker: {MARKER.decode()}")
    with ExitStack() as stack:
        captures = [stack.enter_context(captured(host)) for host in cluster.hosts]
        for host in cluster.hosts:
            report = wait_for_status(host, "https://shop.test/", *header).json
            assert report["headers"]["x-marker"] == MARKER.decode()
            assert report["headers"]["x-forwarded-for"] == host.address.rpartition(".")[0] + ".1"
        cluster.pyswarm("m1", "service", "update", "--force", "--update-order=start-first", "web")
        rotate(cluster, "m1", "w1", "w2")
        assert [curl(host, "https://shop.test/", *header).status for host in cluster.hosts] == [200] * 3
    assert [(capture.count(MARKER), capture.to_port(DATA_PATH_PORT)) for capture in captures] == [(0, [])] * 3
    cluster.pyswarm("m1", "service", "rm", "web")


def private_keys(host: Host) -> list[bytes]:
    file = host.path(f"{STATE}/tunnel.key")
    assert file.stat().st_mode & 0o777 == 0o600
    return [bytes.fromhex(key) for key, _ in json.loads(file.read_text())]


@pytest.mark.nightly
def test_private_key_is_only_in_its_file(cluster: Cluster) -> None:
    m1 = cluster.host("m1")
    keys = [key for host in cluster.hosts for key in private_keys(host)]
    rotate(cluster, "m1", "w1", "w2")
    keys += [key for host in cluster.hosts for key in private_keys(host)]
    m1.run("pyswarm", "backup", "--passphrase-file=-", BACKUP, input=PASSPHRASE.encode())
    places = {
        "backup": b"".join(unseal(BytesIO(m1.path(BACKUP).read_bytes()), PASSPHRASE)),
        "API": json.dumps([cluster.api("m1").get(path) for path in ("/nodes", "/networks", "/info")]).encode(),
    }
    for host in cluster.hosts:
        for pid in host.processes():
            for name in ("cmdline", "environ"):
                places[f"{name} of {pid}"] = read_if_present(Path(f"/proc/{pid}/{name}"))
        for folder in (STATE, "/var/log"):
            files = (Path(top, name) for top, _, names in os.walk(host.path(folder)) for name in names)
            places |= {str(file): read_if_present(file) for file in files if file.name != "tunnel.key"}
    assert any(b"node registered" in data for data in places.values()), "the daemon's log is among the files"
    for public, _ in public_keys(cluster).values():
        assert public.encode() in places["API"]
        assert b64decode(public) in places["backup"]
    forms = [form for key in keys for form in (key, key.hex().encode(), b64encode(key))]
    assert [name for name, data in places.items() if any(form in data for form in forms)] == []


def read_if_present(path: Path) -> bytes:
    try:
        return path.read_bytes() if path.is_file() else b""
    except FileNotFoundError, ProcessLookupError:
        return b""


@pytest.mark.nightly
@pytest.mark.parametrize("down", ["", "w2"], ids=["all nodes", "one node down"])
def test_rotation_under_load_breaks_no_connection(cluster: Cluster, down: str) -> None:
    servers = [server for server in containers(cluster, "server", 3) if server.host.name != down]
    before = public_keys(cluster)
    if down:
        cluster.stop_daemon(down)
        wait_for(f"{down} is down", lambda: cluster.nodes()[down]["Status"]["State"] == "down")
    with ExitStack() as stack:
        capture = stack.enter_context(captured(cluster.host("m1")))
        streams = [stack.enter_context(stream(*pair)) for pair in permutations(servers, 2)]
        talks = [stack.enter_context(closing(Talk(one, other.id))) for one, other in permutations(servers, 2)]
        firsts = [item.wait() for item in streams]
        rotate(cluster, *(server.host.name for server in servers))
        lasts = [item.wait() for item in streams]
        assert all(talk.continues() for talk in talks)
    gap = max(item.longest_gap(first) for item, first in zip(streams, firsts, strict=True))
    lost = [item.lost(first, last) for item, first, last in zip(streams, firsts, lasts, strict=True)]
    print(f"longest gap: {gap:.2f} s; lost: {sum(lost)} of {sum(lasts) - sum(firsts)} datagrams")
    assert max(lost) < 50, "each stream sends at most 100 datagrams per second"
    assert not capture.count(MARKER)
    if down:
        cluster.start_daemons(down)
        wait_for_new_keys(cluster, {down: before[down][0]})
        cluster.wait_running("server", 3)
        servers = containers(cluster, "server", 3)
        assert servers[-1].ask("server", 30) == {server.id for server in servers}


@pytest.mark.nightly
@spoils_fixtures
def test_removed_node_is_cut_off_although_it_keeps_its_key(cluster: Cluster) -> None:
    *others, removed = containers(cluster, "server", 3)
    with ExitStack() as stack:
        kept = stack.enter_context(stream(*others))
        pairs = [pair for other in others for pair in ((removed, other), (other, removed))]
        streams = [stack.enter_context(stream(*pair)) for pair in pairs]
        cluster.stop_daemon("w2")  # so the node does not learn of its removal, and keeps its tunnel
        for item in streams:
            item.wait()
        cluster.pyswarm("m1", "node", "rm", "--force", "w2")
        for other in others:
            wait_for("the node has applied the removal", lambda other=other: not other.resolve(removed.id))
        with captured(removed.host) as capture:
            firsts = [item.sent + 1 for item in streams]
            wait_for("more datagrams are sent", lambda: streams[0].sent > firsts[0] + 200)
            kept.wait()
    assert [max(item.arrivals) < first for item, first in zip(streams, firsts, strict=True)] == [True] * 4
    senders = {socket.inet_ntoa(frame[26:30]) for frame in capture.to_port(PORT)}
    assert senders == {removed.host.address}, "the node still sends, but gets no response"
