"""A cluster of an earlier version converts itself, and a new node gets no task before its first handshake."""

from collections.abc import Callable
from dataclasses import replace
from unittest.mock import Mock

import pytest

from core.clock import SECOND
from core.codec import decode, encode
from core.errors import FailedPrecondition
from core.formats import FORMAT
from core.model import ClusterSpec, NetworkAck, Node, NodeState, ServiceMode, Silence
from core.model.network import PROBES
from core.model.tunnels import DECLINING_LABEL, KEY_SIZE, PORT, WIREGUARD, TunnelReport
from core.settings.network_options import is_encrypted
from manager.diagnosis.encryption import of_conversion
from manager.dispatcher.feed import ChangeNode
from manager.finding import Severity
from manager.networks.network_feed import NetworkFeed
from manager.rules.encryption import check_encryption
from manager.rules.ingress_network import create_ingress_network
from proto import model_pb2
from tests.support.fakes.clock import ManualClock
from tests.support.fakes.feeds import CountingSession, term_without_writes
from tests.support.memory.small_cluster import SmallCluster, spec
from tests.support.memory.stage import make_node

FEATURES = ("overlay", WIREGUARD, PROBES)
UPGRADED = decode(ClusterSpec, model_pb2.ClusterSpec()).encrypt_networks
"""The setting of a cluster that an earlier version has stored with plain networks."""


class Leader:
    """The leader's networks for the nodes m1 and w1, which apply each change at once."""

    def __init__(self, encrypts: bool | None) -> None:
        self.cluster = cluster = SmallCluster()
        cluster.write(lambda tx: tx.update(replace(tx.cluster, spec=ClusterSpec(encrypt_networks=encrypts))))
        cluster.write(lambda tx: create_ingress_network(tx, "ingress"))
        for name, address in (("m1", "192.0.2.1"), ("w1", "192.0.2.2")):
            cluster.put_node(make_node(name))
            self.describe(name, hostname=name, data_path_addr=address, network_features=FEATURES)
        cluster.settle()
        self.is_port_open = True
        self.is_w1_connected = True
        self._clock = ManualClock()
        self._timers: list[tuple[int, Callable[[], None]]] = []
        term = term_without_writes(cluster.store, self._clock, self._call_later, {}, submit=cluster.write)
        self._feed = NetworkFeed(replace(term, update_node=self._update_node))
        cluster.store.watch(self._feed.observe)
        self._feed.begin([])

    def change(self, name: str, **fields: object) -> None:
        self.cluster.put_node(replace(self.cluster.node(name), **fields))

    def describe(self, name: str, **fields: object) -> None:
        self.change(name, description=replace(self.cluster.node(name).description, **fields))

    def wait(self, seconds: int) -> None:
        for _ in range(seconds):
            self._acknowledge("m1", peer="w1")
            if self.is_w1_connected:
                self._acknowledge("w1", peer="m1")
            self._clock.advance(SECOND)
            due = [timer for timer in self._timers if timer[0] <= self._clock.now()]
            self._timers = [timer for timer in self._timers if timer not in due]
            for _, act in due:
                act()
            self.cluster.settle()

    @property
    def is_encrypted(self) -> bool:
        return is_encrypted(self.cluster.store.network("ingress").spec.options)

    @property
    def error(self) -> str:
        return "".join(item.message for item in of_conversion(self.cluster.store) if item.severity is Severity.ERROR)

    def _acknowledge(self, name: str, peer: str) -> None:
        unconnected = () if self.is_port_open else (peer,)
        report = TunnelReport(name.encode().ljust(KEY_SIZE), unconnected=unconnected, has_handshake=self.is_port_open)
        ack = NetworkAck(self.cluster.store.index, tunnel=report)
        self._feed.receivers["network_ack"](CountingSession(name), encode(ack))

    def _call_later(self, seconds: float, act: Callable[[], None]) -> Mock:
        self._timers.append((self._clock.now() + round(seconds * SECOND), act))
        return Mock()

    def _update_node(self, node_id: str, topic: str, change: ChangeNode) -> None:
        node: Node = change(self.cluster.store, self.cluster.node(node_id))
        if node != self.cluster.node(node_id):
            self.cluster.put_node(node)


def test_closed_port_is_an_error_and_the_cluster_converts_itself_once_it_is_open() -> None:
    leader = Leader(UPGRADED)
    leader.is_port_open = False
    leader.wait(120)
    assert not leader.is_encrypted
    assert "do not reach w1" in leader.error
    assert f"UDP port {PORT}" in leader.error
    leader.is_port_open = True
    leader.wait(15)
    assert leader.is_encrypted
    assert leader.cluster.store.cluster.conversion is None


@pytest.mark.parametrize("obstacle", ["another version", "is down", "no WireGuard"])
def test_conversion_waits_for_a_node_that_cannot_take_part(obstacle: str) -> None:
    leader = Leader(UPGRADED)
    sound = leader.cluster.node("w1")
    if obstacle == "another version":
        leader.describe("w1", format=FORMAT - 1)
    elif obstacle == "is down":
        leader.change("w1", status=replace(sound.status, state=NodeState.DOWN))
    else:
        leader.describe("w1", network_features=("overlay",), encryption_problem=obstacle)
    leader.wait(60)
    assert not leader.is_encrypted
    assert "w1: " in leader.error
    assert obstacle in leader.error
    leader.change("w1", status=sound.status, description=sound.description)
    leader.wait(15)
    assert (leader.is_encrypted, leader.error) == (True, "")


def test_node_that_is_down_and_not_yet_lost_is_named_at_once_and_alone() -> None:
    leader = Leader(UPGRADED)
    sound = leader.cluster.node("w1").status
    leader.is_port_open = leader.is_w1_connected = False
    leader.change("w1", status=replace(sound, state=NodeState.DOWN, silence=Silence.SHORT))
    leader.wait(3)
    assert leader.cluster.store.cluster.conversion.awaited == ("w1",)
    leader.wait(60)
    assert "w1: it is down" in leader.error
    assert "m1" not in leader.error
    leader.is_port_open = leader.is_w1_connected = True
    leader.change("w1", status=sound)
    leader.wait(15)
    assert (leader.is_encrypted, leader.error) == (True, "")


def test_label_from_before_the_upgrade_declines_for_good() -> None:
    leader = Leader(UPGRADED)
    leader.change("w1", spec=replace(leader.cluster.node("w1").spec, labels={DECLINING_LABEL: "true"}))
    leader.wait(60)
    assert (leader.is_encrypted, leader.error) == (False, "")
    assert leader.cluster.store.cluster.spec.encrypt_networks is False
    assert leader.cluster.node("w1").spec.labels == {}


def nodes_with_tasks(leader: Leader) -> set[str]:
    return {task.node_id for task in leader.cluster.store.tasks()}


def test_new_node_gets_no_task_before_its_first_handshake() -> None:
    leader = Leader(encrypts=True)
    leader.is_port_open = False
    leader.change("w1", needs_first_handshake=True)
    leader.cluster.create(replace(spec(), mode=ServiceMode.GLOBAL))
    leader.cluster.create(replace(spec(4), name="other"))
    leader.wait(30)
    assert nodes_with_tasks(leader) == {"m1"}
    leader.is_port_open = True
    leader.wait(1)
    assert nodes_with_tasks(leader) == {"m1", "w1"}


def test_new_node_needs_no_handshake_if_no_other_node_has_a_tunnel() -> None:
    leader = Leader(encrypts=True)
    leader.is_port_open = False
    leader.describe("m1", network_features=())
    leader.change("w1", needs_first_handshake=True)
    leader.cluster.create(replace(spec(), mode=ServiceMode.GLOBAL))
    leader.wait(1)
    assert nodes_with_tasks(leader) == {"m1", "w1"}


def test_node_without_wireguard_can_join_only_a_cluster_with_plain_networks() -> None:
    check_encryption(Leader(encrypts=False).cluster.store, "no WireGuard")
    with pytest.raises(FailedPrecondition, match=r"cannot join.*no WireGuard"):
        check_encryption(Leader(encrypts=True).cluster.store, "no WireGuard")
