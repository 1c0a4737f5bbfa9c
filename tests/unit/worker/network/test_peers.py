"""Which tasks a node probes, and which get its clients, without a leader."""

from collections.abc import Collection
from dataclasses import replace
from functools import cache

import pytest

from core.clock import MILLISECOND
from core.model import NetworkPeer, NetworkService, NetworkSettings, Subnet
from core.model.tunnels import Tunnel
from worker.network.dns.zones import zones
from worker.network.peers.data_path import far_nodes
from worker.network.peers.frames import ANY_TASK, Frame, Kind, includes, parse, task_mask
from worker.network.peers.link import FIRST_TIMEOUT, PERIOD, Link
from worker.network.peers.path_group import Path
from worker.network.peers.steering import avoiding, distant_tasks, tasks_on
from worker.network.peers.tracker import HANDSHAKE_TIME, NODES_IN_A_ROUND, PROBES_IN_DOUBT, Peers
from worker.network.plan import mac_of
from worker.network.rules import backends
from worker.network.state import KnownNetwork


def task(service: str, node: int, number: int = 0) -> NetworkPeer:
    address = f"10.{number}.{node // 250}.{node % 250 + 2}"
    found = NetworkPeer(f"{service}.{node}.{number}", (address,), f"n{node}", "192.0.2.1", service, serving=True)
    return replace(found, responds_to_probes=True)


def network(name: str, *tasks: NetworkPeer, **settings) -> KnownNetwork:
    """Return a network with these tasks, and with a client on the node n0."""
    peers = {peer.task_id: peer for peer in (task("client", 0, 99), *tasks)}
    services = {peer.service_id: NetworkService(peer.service_id, (peer.service_id,), ("10.99.9.9",)) for peer in tasks}
    subnets = (Subnet("10.0.0.0/8", "10.0.0.1"),)
    return KnownNetwork(name, NetworkSettings(name, subnets=subnets, **settings), peers, services)


class Node:
    """The node n0, in simulated time."""

    def __init__(self, *networks: KnownNetwork) -> None:
        self.networks = {item.id: item for item in networks}
        self.peers = Peers("n0")
        self.peers.follow(self.networks)
        self.probed: list[Path] = []
        self.largest_round = 0

    def run(self, seconds: float, lost: Collection = (), gone: Collection[str] = (), has_leader: bool = False) -> None:
        """`lost` has the nodes or paths that do not respond. `gone` has the tasks that their nodes do not have."""
        mask_of = cache(lambda node_id: task_mask(tasks_on(self.networks, node_id).difference(gone)))
        while seconds >= self.peers.period:
            period = self.peers.period
            arrived = {}
            targets = self.peers.next_round()
            self.largest_round = max(self.largest_round, len(targets))
            for target in targets:
                self.probed.append(target.path)
                if target.path.node_id not in lost and target.path not in lost:
                    arrived[target.path] = [Frame(Kind.RESPONSE, mtu=1450, tasks=mask_of(target.path.node_id))]
            self.peers.finish_round(period, arrived, has_leader)
            seconds -= period

    def serving(self, service: str, name: str = "back") -> set[str]:
        found = avoiding(self.networks, self.peers.unusable())[name]
        return {peer.node_id for peer in found.backends(service)}


def sharing(networks: int, nodes: int) -> Node:
    """Return a node that shares each network with all other nodes."""
    tasks = [task("web", number) for number in range(nodes + 1)]
    return Node(*(network(f"net{number}", *tasks) for number in range(networks)))


@pytest.mark.parametrize("networks", [1, 10, 1000])
def test_dead_node_loses_its_clients_in_all_networks_and_gets_them_back(networks: int) -> None:
    node = sharing(networks, 2)
    node.run(10)
    node.run(2, lost=["n1"])
    assert node.peers.unusable() == {(name, "web.1.0") for name in node.networks}
    node.run(600, lost=["n1"])
    assert node.peers.period == PERIOD
    node.run(1.5)
    assert not node.peers.unusable()
    assert node.largest_round < 40


@pytest.mark.parametrize(("networks", "nodes", "seconds"), [(20, 100, 5), (3, 400, 9)])
def test_probes_are_limited_while_all_nodes_are_in_doubt(networks: int, nodes: int, seconds: int) -> None:
    node = sharing(networks, nodes)
    node.run(10)
    node.run(seconds, lost={f"n{number}" for number in range(nodes + 1)})
    assert len(node.peers.unusable()) == networks * nodes
    node.run(seconds)
    assert not node.peers.unusable()
    assert node.largest_round <= PROBES_IN_DOUBT + NODES_IN_A_ROUND


def test_many_broken_networks_cost_the_working_one_no_clients_and_recover_soon() -> None:
    node = sharing(300, 1)
    node.run(1)
    broken = set(node.peers.targets) - set(node.probed)
    for _ in range(40):
        node.run(1, lost=broken)
        assert node.peers.is_reachable(node.probed[0])
    assert len(node.peers.unusable()) == 299
    assert node.peers.period == PERIOD
    node.run(20)
    assert not node.peers.unusable()


def test_one_broken_network_of_many_recovers_without_waiting_for_its_turn() -> None:
    node = sharing(1000, 1)
    node.run(5, lost=[Path("n1", "net2")])
    assert node.peers.unusable() == {("net2", "web.1.0")}
    node.run(2)
    assert not node.peers.unusable()


def test_broken_tunnel_costs_clients_in_all_encrypted_networks_and_in_no_plain_one() -> None:
    tasks = [task("web", 0), task("web", 1)]
    encrypted = [network(f"secret{number}", *tasks, options={"encrypted": ""}) for number in range(500)]
    node = Node(network("plain", *tasks), *encrypted)
    node.run(10)
    node.run(2, lost={Path("n1", item.id) for item in encrypted})
    assert node.peers.unusable() == {(item.id, "web.1.0") for item in encrypted}


def test_conversion_gives_a_dead_node_no_clients() -> None:
    tasks = [task("web", 1), task("web", 2)]
    node = Node(network("back", *tasks))
    node.run(4, lost=["n1"])
    node.peers.follow({"back": network("back", *tasks, options={"encrypted": ""})})
    assert node.peers.unusable() == {("back", "web.1.0")}


@pytest.mark.parametrize("networks", [1, 100])
def test_node_whose_responses_miss_the_fast_period_gets_its_clients_back(networks: int) -> None:
    node = sharing(networks, 1)
    node.run(4, lost=["n1"])
    response = Frame(Kind.RESPONSE, mtu=1450, tasks=ANY_TASK, arrived_at=300 * MILLISECOND)
    late: list[Path] = []
    for _ in range(10):
        period, paths = node.peers.period, [target.path for target in node.peers.next_round()]
        arriving, late = (late + paths, []) if period == PERIOD else (late, paths)
        node.peers.finish_round(period, dict.fromkeys(arriving, (response,)))
    assert (node.peers.unusable(), node.peers.period) == (frozenset(), PERIOD)


def test_frames_that_the_node_loses_itself_count_against_no_peer() -> None:
    partner = NetworkPeer("n1", node_id="n1", probed_host="w1", responds_to_probes=True)
    peers = Node(network("ingress", partner, task("web", 1), task("web", 2), ingress=True)).peers
    for _ in range(100):
        peers.finish_round(FIRST_TIMEOUT, {}, lost_here={target.path for target in peers.next_round()})
    link = peers.links[Path("n1", "ingress")]
    assert (link.is_closed, link.is_unchecked, link.losses) == (False, False, 0)
    assert (peers.unusable(), peers.period) == (frozenset(), PERIOD)


def test_names_and_virtual_ips_lead_only_to_usable_tasks() -> None:
    node = Node(network("back", task("web", 1), task("web", 2)))
    node.run(4, lost=["n1"])
    steered = avoiding(node.networks, node.peers.unusable())
    assert backends(steered)["back"] == {"10.0.0.4"}
    assert zones(steered, "n0")[0].records["tasks.web"] == ("10.0.0.4",)


def test_last_tasks_of_a_service_keep_their_clients() -> None:
    node = Node(network("back", task("db", 1, 1), task("web", 1), task("web", 2), task("api", 0, 2), task("api", 1, 2)))
    node.run(10, lost=["n1", "n2"])
    assert (node.serving("db"), node.serving("web"), node.serving("api")) == ({"n1"}, {"n1", "n2"}, {"n0"})


def test_task_that_does_not_serve_is_no_alternative() -> None:
    node = Node(network("back", task("web", 1), replace(task("web", 2), serving=False)))
    node.run(10, lost=["n1"])
    assert node.serving("web") == {"n1"}


def test_old_clients_keep_their_last_task_although_new_tasks_serve() -> None:
    old = [replace(task("web", number, 1), serving=False, serves_old_clients=True) for number in (1, 2)]
    node = Node(network("back", *old, task("web", 3), task("web", 4)))

    def for_old_clients() -> set[str]:
        peers = avoiding(node.networks, node.peers.unusable())["back"].peers.values()
        return {peer.node_id for peer in peers if peer.serves_old_clients}

    node.run(4, lost=["n1"])
    assert for_old_clients() == {"n2"}
    node.run(4, lost=["n1", "n2"])
    assert for_old_clients() == {"n1", "n2"}


def test_short_gap_changes_nothing() -> None:
    node = Node(network("back", task("web", 1), task("web", 2)))
    node.run(5)
    node.run(1.5, lost=["n1"])
    assert node.peers.unusable() == frozenset()


def test_broken_network_affects_no_other_network_of_the_node() -> None:
    node = Node(*(network(name, task("web", 1), task("web", 2)) for name in ("back", "front")))
    node.run(10, lost=[Path("n1", "front")])
    assert (node.serving("web", "back"), node.serving("web", "front")) == ({"n1", "n2"}, {"n2"})


def test_task_that_is_gone_loses_its_clients_and_its_neighbour_does_not() -> None:
    node = Node(network("back", task("web", 1), task("web", 2), task("api", 1, 1), task("api", 2, 1)))
    node.run(1, gone=["web.1.0"])
    assert (node.serving("web"), node.serving("api")) == ({"n2"}, {"n1", "n2"})


def test_with_a_leader_a_task_is_gone_only_after_its_node_has_shown_it() -> None:
    node = Node(network("back", task("web", 1), task("web", 2)))
    node.run(5, gone=["web.1.0"], has_leader=True)
    assert node.serving("web") == {"n1", "n2"}
    node.run(1, has_leader=True)
    node.peers.follow(node.networks)
    node.run(1, gone=["web.1.0"], has_leader=True)
    assert node.serving("web") == {"n2"}


def test_task_that_its_node_has_never_shown_is_gone_once_the_leader_is() -> None:
    node = Node(network("back", task("web", 1), task("web", 2)))
    node.run(5, gone=["web.1.0"], has_leader=True)
    node.run(1, gone=["web.1.0"])
    assert node.serving("web") == {"n2"}


def test_mask_of_many_tasks_includes_them_all_and_few_others() -> None:
    own = [f"own-{number}" for number in range(100)]
    mask = task_mask(own)
    assert all(includes(mask, task_id) for task_id in own)
    assert sum(includes(mask, f"other-{number}") for number in range(10_000)) < 150


def test_probes_come_from_a_task_that_the_other_nodes_know() -> None:
    new, known = replace(task("client", 0, 99), serving=False), task("api", 0, 1)
    node = Node(network("back", new, known, task("web", 1), task("web", 2)))
    assert {target.source for target in node.peers.targets.values()} == {mac_of(known)}


@pytest.mark.parametrize(
    ("own_zone", "lost", "expected"),
    [
        ("north", [], {"n1"}),
        ("north", ["n1"], {"n2", "n3"}),
        ("west", [], {"n1", "n2", "n3"}),
        ("", ["n2"], {"n1", "n3"}),
    ],
)
def test_virtual_ip_leads_to_the_usable_tasks_in_the_zone_if_there_are_any(own_zone, lost, expected) -> None:
    zoned = (replace(task("web", number), zone=zone) for number, zone in ((1, "north"), (2, "south"), (3, "")))
    node = Node(network("back", replace(task("api", 0, 1), zone=own_zone), *zoned))
    node.run(4, lost)
    found = avoiding(avoiding(node.networks, node.peers.unusable()), distant_tasks(node.networks, "n0"))
    assert {peer.node_id for peer in found["back"].backends("web")} == expected


def test_round_trips_are_reported_if_they_are_long_and_again_only_after_a_large_change() -> None:
    partner, link, reported = NetworkPeer(probed_host="home"), Link(), {}

    def after(*milliseconds: int) -> dict[str, int]:
        nonlocal link, reported
        for time in milliseconds:
            response = Frame(Kind.RESPONSE, mtu=1450, sent_at=7, arrived_at=7 + time * MILLISECOND)
            link = link.after(1, [response], has_sent_large=False, has_leader=True)
            reported = far_nodes({partner: link}, reported)
        return {name: time // MILLISECOND for name, time in reported.items()}

    assert after(*[500] * 9, 1, *[500] * 9) == {}
    assert after(160, *[190] * 30) == {"home": 160}
    assert after(*[300] * 10) == {"home": 300}
    assert after(1) == {}


def test_node_of_an_earlier_version_and_single_tasks_are_not_probed() -> None:
    older = replace(task("web", 1), responds_to_probes=False)
    node = Node(network("back", older, task("web", 2), task("db", 3, 1)))
    node.run(10, lost=["n1", "n3"])
    assert {path.node_id for path in node.probed} == {"n2"}
    assert node.serving("web") == {"n1", "n2"}


@pytest.mark.parametrize("count", [40, 2500])
def test_probes_of_a_global_service_do_not_grow_with_the_cluster(count: int) -> None:
    node = Node(network("back", *(task("web", number) for number in range(count))))
    node.run(10)
    assert len(node.probed) == 10 * NODES_IN_A_ROUND
    node.run(count / NODES_IN_A_ROUND + 4, lost=["n7"])
    assert len(node.serving("web")) == count - 1


def test_changes_of_the_networks_keep_no_node_from_its_turn() -> None:
    node = Node(network("back", *(task("web", number) for number in range(100))))
    for _ in range(7):
        node.run(1)
        node.peers.follow(node.networks)
    assert len(set(node.probed)) == 99


def test_encrypted_path_is_probed_only_after_its_handshake() -> None:
    tasks = [replace(task("web", number), tunnel=Tunnel(b"key", "100.64.0.1")) for number in (1, 2)]
    node = Node(network("back", *tasks, options={"encrypted": ""}))
    node.run(HANDSHAKE_TIME)
    assert not node.probed
    node.run(4, lost=["n1"])
    assert node.serving("web") == {"n2"}


def test_frames_of_earlier_versions_and_short_ones_are_ignored() -> None:
    frame = Frame(Kind.RESPONSE, "02:77:00:00:00:01", b"12345678", True, 1450, task_mask(["a"]), sent_at=17)
    packed = frame.packed("02:77:00:00:00:02", 1450)
    assert (parse(packed), len(packed)) == (frame, 1464)
    assert parse(packed[:20]) is None
    assert parse(packed[:14] + b"\x01" + packed[15:]) is None
