"""Networks between the services of three hosts: names, virtual IPs, isolation, and connections during updates and
failures."""

import json
import os
import re
import shlex
import signal
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing

import pytest

from ingress.plan import START_TIME
from pyswarm.common.socket_path import DEFAULT_SOCKET
from pyswarm.tools.dev import Host
from tests.support.commands.pyswarm_here import pyswarm
from tests.support.fixtures import spoils_fixtures
from tests.support.lab.cluster import Cluster, new_hosts
from tests.support.lab.containers import ANSWER, ASK, ECHO, SERVER, TIMED_OUT, Talk, containers
from tests.support.waiting import wait_for

NEW_TASKS = int(os.environ.get("PYSWARM_TEST_NEW_TASKS", "6"))
"""The smallest number of new tasks whose first connections are tested in each situation."""
pytestmark = [pytest.mark.lab, pytest.mark.timeout(300 + 20 * NEW_TASKS)]
NAMES = ("db", "tasks.db", "round")
"""`db` resolves to a virtual IP, the other names to the addresses of tasks."""

_STATE = (
    "ip -brief link | awk '{ sub(/@.*/, x, $1); print $1, $2 }'; ip route show table all | grep -v fe80; "
    "bridge fdb show | grep dst; ip rule; "
    "ip neigh show nud permanent; nft --stateless list ruleset | sed '/set starting/,/}$/d'; docker network ls"
)
_ELEMENTS = re.compile(r"elements = \{([^}]*)\}")
_REMAINS = """
docker network create --subnet 10.0.0.0/16 --label io.pyswarm.network=old000000000 \
    --opt com.docker.network.bridge.name=pswold000000000 pyswarm-old
ip link add pvxold000000000 type vxlan id 4097 dstport 4789
ip link set pvxold000000000 master pswold000000000 up
ip link add pswgone00000000 type bridge
ip address add 10.0.1.1/24 dev pswgone00000000
ip link set pswgone00000000 up
ip route add local 10.0.1.3 dev lo table local proto 140
nft 'table inet pyswarm { chain from_nodes {}; chain forward { type filter hook forward priority 0; drop; }; }'
nft 'table inet pyswarm_ports { chain passing { type filter hook forward priority 0; drop; }; }'
"""
"""Creates what a killed daemon of an earlier cluster can leave on a host."""


def state(host: Host) -> set[str]:
    """Return the host's links, routes, rules and networks as lines. The elements of nftables sets are sorted.

    Link-local addresses are left out, because they are random on new devices.
    """
    text = host.run("sh", "-c", _STATE, check=False).stdout.decode()
    return set(_ELEMENTS.sub(lambda found: " ".join(sorted(found[1].replace(",", " ").split())), text).splitlines())


@pytest.fixture(scope="module")
def bare() -> Iterator[Cluster]:
    """Return the hosts before they form a cluster.

    m1 and w1 have a firewall, a stub resolver and a labelled address. The engine of w1 already has a local network
    called `back`.
    """
    with new_hosts(managers=1, workers=2, hardened=("m1", "w1")) as hosts:
        hosts.host("w1").run("docker", "network", "create", "--subnet", "10.77.0.0/24", "back")
        yield hosts


@pytest.fixture(scope="module")
def clean(bare: Cluster) -> set[str]:
    """Create the remains of an earlier cluster on w1. Return the state of w1 without these remains."""
    before = state(bare.host("w1"))
    bare.host("w1").run("sh", "-ec", _REMAINS)
    return before


@pytest.fixture(scope="module")
def back(bare: Cluster, clean: set[str]) -> Cluster:
    """Return a cluster with three networks.

    The network `back` has the servers `db` and `round`, and the service `client` with a task on each node. The network
    `other` has the service `stranger`. The internal network `inside` has the service `closed`.
    """
    bare.form()
    for flags in (("back",), ("other",), ("--internal", "inside")):
        manage(bare, "network", "create", *flags)
    server = ("--replicas", "3", "--restart-delay", "0s", "--stop-grace-period", "1s", "--update-monitor", "1s")
    create(bare, "db", "--network", "name=back,alias=store", "--publish", f"8080:{ANSWER}", *server, *SERVER)
    create(bare, "round", "--network", "back", "--endpoint-mode", "dnsrr", *server, *SERVER)
    create(bare, "empty", "--network", "back", "--replicas", "0", "busybox")
    create(bare, "client", "--network", "back", "--mode", "global", "busybox", "sleep", "100000")
    create(bare, "stranger", "--network", "other", "--publish", f"8081:{ANSWER}", *SERVER)
    create(bare, "closed", "--network", "inside", "busybox", "sleep", "100000")
    for service, count in (("db", 3), ("round", 3), ("client", 3), ("stranger", 1), ("closed", 1)):
        bare.wait_running(service, count)
    return bare


def manage(cluster: Cluster, *arguments: str) -> str:
    """Send a pyswarm command to m1, and return the output."""
    socket = cluster.host("m1").path(DEFAULT_SOCKET)
    done = pyswarm(shlex.join(("--host", f"unix://{socket}", *arguments)))
    assert done.exit == 0, done.stderr
    return done.stdout


def create(cluster: Cluster, name: str, *arguments: str) -> None:
    manage(cluster, "service", "create", "--detach", "--name", name, *arguments)


def short_ids(cluster: Cluster, service: str, count: int = 3) -> set[str]:
    """Return the short ids of the service's containers. These ids are also the containers' host names."""
    return {container.id for container in containers(cluster, service, count)}


def first_connections(cluster: Cluster, *changes: Callable[[], object]) -> set[str]:
    """Run new tasks on m1 and w1 during `changes`, until NEW_TASKS tasks have ended.

    Return the failures of each task's first connections to NAMES.
    """
    script = "; ".join(ASK.format(name) for name in NAMES)
    flags = ("--mode", "replicated-job", "--replicas", "100000", "--max-concurrent", "1", "--network", "back")
    create(cluster, "new", *flags, "--constraint", "node.hostname!=w2", "busybox", "sh", "-c", script)
    while sum(task["Status"]["State"] == "complete" for task in cluster.tasks("new")) < NEW_TASKS:
        for change in changes:
            change()
    lines = manage(cluster, "service", "logs", "--raw", "new").splitlines()
    manage(cluster, "service", "rm", "new")
    tasks = {"filters": {"name": {"new.": True}}}
    wait_for("the tasks are removed", lambda: not cluster.api("m1").get("/tasks", tasks))
    assert len(lines) >= NEW_TASKS * len(NAMES)
    return {line for line in lines if "failed" in line}


def test_remains_of_an_earlier_cluster_are_removed(back: Cluster) -> None:
    def remains() -> list[str]:
        return [line for line in state(back.host("w1")) if any(name in line for name in ("old", "gone"))]

    wait_for("the remains are removed", lambda: not remains())


def test_tasks_on_every_node_reach_all_tasks_by_name(back: Cluster) -> None:
    servers = short_ids(back, "db")
    for client in (*containers(back, "client", 3), containers(back, "db", 3)[0]):
        for name in ("db", "STORE"):
            assert client.ask(name, 40) == servers
        for name, service in (("tasks.db", "db"), ("round", "round")):
            assert client.resolve(name) == addresses(back, service, "back")
            assert client.ask(name) <= short_ids(back, service)
        assert {"refused" in response for response in client.ask("empty")} == {True}


def addresses(cluster: Cluster, service: str, *networks: str) -> set[str]:
    """Return the addresses of the service's tasks in these networks."""
    attachments = [item for task in cluster.running(service) for item in task["NetworksAttachments"]]
    found = [item["Addresses"] for item in attachments if item["Network"]["Spec"]["Name"] in networks]
    return {address.partition("/")[0] for own in found for address in own}


def test_tasks_reach_no_other_network(back: Cluster) -> None:
    (client, *_), (stranger,) = containers(back, "client", 3), containers(back, "stranger", 1)
    virtual_ips = [item["Addr"] for item in back.api("m1").get("/services/db")["Endpoint"]["VirtualIPs"]]
    names = {"db", "tasks.db", *addresses(back, "db", "back", "ingress"), *(ip.partition("/")[0] for ip in virtual_ips)}
    targets = {(name, port) for name in names for port in (ANSWER, ECHO)}
    networks = [back.api("m1").get(f"/networks/{name}") for name in ("back", "inside")]
    targets |= {(network["IPAM"]["Config"][0]["Gateway"], 53) for network in networks}
    assert len(targets) == 2 * (2 + 2 + 6) + 2
    assert stranger.reached(targets) == set()
    assert len(client.reached(targets)) == 2 * (2 + 1 + 3) + 1
    hosts = {(host.address, 8080) for host in back.hosts}
    assert stranger.reached(hosts) == hosts


def test_check_accepts_a_firewall_with_the_documented_ports_and_names_a_closed_published_port(back: Cluster) -> None:
    assert "no INPUT rule closes" in back.pyswarm("w1", "check", check=False)
    closing_rule = ("INPUT", "-p", "tcp", "--dport", "8080", "-j", "DROP")
    back.host("w1").run("iptables", "-I", *closing_rule)
    shown = back.pyswarm("w1", "check", check=False)
    back.host("w1").run("iptables", "-D", *closing_rule)
    assert "drops incoming packets to the published port 8080/tcp" in shown


def test_task_in_an_internal_network_reaches_no_host(back: Cluster) -> None:
    (closed,) = containers(back, "closed", 1)
    assert closed.reached((host.address, 8080) for host in back.hosts) == set()


@pytest.mark.release
def test_new_tasks_connect_while_services_are_updated_and_scaled(back: Cluster) -> None:
    """Connections to the tasks that keep running do not break."""
    client = containers(back, "client", 3)[0]

    def change(*arguments: str) -> Callable[[], object]:
        return lambda: manage(back, "service", *arguments)

    with ExitStack() as stack:
        talks: dict[str, Talk] = {}
        while len(talks) < 3:
            talk = stack.enter_context(closing(Talk(client, "db")))
            talks[talk.server] = talk
        failures = first_connections(
            back, change("scale", "db=5"), change("update", "--force", "round"), change("scale", "db=2")
        )
        remaining = {container.id for container in containers(back, "db", 2)}
        assert {server for server, talk in talks.items() if talk.continues()} == remaining & talks.keys()
        failures |= first_connections(back, change("update", "--force", "db"), change("scale", "db=3"))
    assert failures == set()


def settled(cluster: Cluster) -> dict[str, set[str]]:
    """Wait until the hosts' state no longer changes, and return it by host name."""
    time.sleep(START_TIME)
    states: list[dict[str, set[str]]] = [{}]

    def is_same() -> bool:
        states.append({host.name: state(host) for host in cluster.hosts})
        return states[-1] == states[-2]

    wait_for("the hosts' state does not change", is_same)
    return states[-1]


@pytest.mark.release
def test_restart_of_all_daemons_changes_nothing(back: Cluster) -> None:
    before = settled(back)
    for host in back.hosts:
        os.kill(back.daemon(host.name), signal.SIGKILL)
    servers = short_ids(back, "db")
    for client in containers(back, "client", 3):
        assert client.ask("db", 40) == servers
    for host in back.hosts:
        host.start_daemon()
    back.wait_ready(3)
    after = settled(back)  # `nft` cannot list the rules while a daemon replaces them
    assert set().union(*(after[name] ^ before[name] for name in before)) == set()


def test_all_processors_handle_packets_between_nodes(back: Cluster) -> None:
    for host in back.hosts:
        settings = host.run("sh", "-c", "cat /sys/class/net/pvx*/queues/rx-0/rps_cpus").stdout.decode().split()
        assert settings
        assert all(int(mask.replace(",", ""), 16) + 1 == 2 ** os.cpu_count() for mask in settings)


def test_removed_links_and_rules_are_restored(back: Cluster) -> None:
    host = back.host("w1")
    before = state(host)
    device = next(line.split()[0] for line in before if line.startswith("pvx"))
    host.run("nft", "delete", "table", "inet", "pyswarm")
    host.run("ip", "link", "delete", device)
    wait_for("the host has all links and rules again", lambda: not state(host) ^ before)


@pytest.mark.nightly
def test_connections_continue_while_the_engine_restarts_with_live_restore(back: Cluster) -> None:
    """Containers cannot resolve names meanwhile, because their DNS queries go through the engine."""
    host = back.host("w1")
    servers, tasks = short_ids(back, "db"), {task["ID"] for task in back.running("db")}
    client, *_ = (item for item in containers(back, "client", 3) if item.host.name == "w1")
    (engine,) = [pid for pid, command in host.processes().items() if command.startswith("dockerd")]
    host.path("/etc/docker/daemon.json").write_text(json.dumps({"live-restore": True}))
    os.kill(engine, signal.SIGHUP)
    (virtual_ip,) = client.resolve("db")
    live = ("docker", "info", "--format", "{{.LiveRestoreEnabled}}")
    wait_for("the engine has its new setting", lambda: host.run(*live).stdout == b"true\n")
    with closing(Talk(client, "db")) as talk:
        os.kill(engine, signal.SIGKILL)
        during = client.ask(virtual_ip, 40)
        host.start_engine()
        host.wait_for_engine()
        assert client.ask("db", 40) == servers
        assert talk.continues()
    assert during == servers
    assert {task["ID"] for task in back.running("db")} == tasks


def test_task_reports_that_its_network_overlaps_with_a_subnet_of_the_host(back: Cluster) -> None:
    manage(back, "network", "create", "--subnet", "10.77.0.0/16", "wide")
    flags = ("--network", "wide", "--constraint", "node.hostname==w1", "--restart-condition", "none")
    create(back, "refused", *flags, "busybox", "true")

    def errors() -> str:
        return " ".join(task["Status"].get("Err", "") for task in back.tasks("refused"))

    wait_for("the task has an error", lambda: "overlaps with the host's subnet 10.77.0.0/24" in errors())
    manage(back, "service", "rm", "refused")
    manage(back, "network", "rm", "wide")


@pytest.mark.nightly
def test_new_tasks_connect_after_a_node_loses_power(back: Cluster) -> None:
    """Only connections to the tasks of the lost node fail."""
    lost = back.host("w2")
    lost.poweroff()
    assert first_connections(back, lambda: time.sleep(0.5)) <= {TIMED_OUT}
    wait_for("the lost node is down", lambda: back.nodes()["w2"]["Status"]["State"] == "down")
    back.wait_running("db", 3)
    assert containers(back, "client", 2)[0].ask("db", 40) == short_ids(back, "db")
    lost.boot()
    back.wait_ready(3)
    assert containers(back, "client", 3)[-1].ask("db", 40) == short_ids(back, "db")


@spoils_fixtures
def test_leaving_node_and_removed_networks_leave_nothing_on_the_hosts(back: Cluster, clean: set[str]) -> None:
    leave_with_w1(back, clean)
    remove_services_and_networks(back)


def leave_with_w1(back: Cluster, clean: set[str]) -> None:
    back.pyswarm("w1", "leave")
    assert state(back.host("w1")) ^ clean == set()


def remove_services_and_networks(back: Cluster) -> None:
    with pytest.raises(AssertionError, match="in use"):
        manage(back, "network", "rm", "back")
    manage(back, "service", "rm", "db", "round", "empty", "client", "stranger", "closed")
    for name in ("back", "other", "inside"):
        manage(back, "network", "rm", name)
    manage(back, "network", "create", "back")

    def devices() -> int:
        return sum(line.startswith("pvx") for line in state(back.host("m1")))

    wait_for("only the ingress network is left", lambda: devices() == 1)
