"""Encrypted networks in the control API, the scheduler and the orchestrator."""

from dataclasses import replace

import pytest

from core.errors import FailedPrecondition
from core.model import (
    Cluster,
    ClusterSpec,
    EndpointSpec,
    Network,
    NetworkReference,
    NetworkSpec,
    Node,
    NodeState,
    PortConfig,
    PublishMode,
    RestartPolicy,
    Service,
    ServiceMode,
    ServiceSpec,
    TaskState,
)
from core.model.tunnels import WIREGUARD, Tunnel
from core.settings.network_options import is_encrypted
from core.settings.routes import route_labels
from manager.diagnosis.nodes import on_nodes
from manager.networks.conversion import advance
from manager.networks.encryption_problems import with_encryption_problems
from manager.rules.ingress_network import create_ingress_network
from manager.scheduler.fits import node_fits
from manager.transactions import networks
from manager.transactions.cluster import Rotations, update_cluster
from pyswarm.daemon.metrics.cluster import LeaderCollector
from tests.support.memory.router_world import SHOP
from tests.support.memory.small_cluster import SmallCluster, spec
from tests.support.memory.stage import make_node

PROBLEM = "the kernel has no WireGuard"


def put_node(cluster: SmallCluster, name: str, can_encrypt: bool) -> Node:
    node = cluster.store.node(name) or make_node(name)
    features, problem = (("overlay", WIREGUARD), "") if can_encrypt else (("overlay",), PROBLEM)
    description = replace(node.description, hostname=name, network_features=features, encryption_problem=problem)
    return cluster.put_node(replace(node, description=description))


def change_cluster(cluster: SmallCluster, **fields: object) -> None:
    cluster.write(lambda tx: tx.update(replace(tx.cluster, **fields)))


def create_network(cluster: SmallCluster, name: str, ingress: bool = False, **options: str) -> Network:
    cluster.write(lambda tx: networks.create_network(tx, name, NetworkSpec(name, options=options, ingress=ingress)))
    cluster.settle()
    return cluster.store.network(name)


def in_network(replicas: int, network_id: str) -> ServiceSpec:
    base = spec(replicas, restart=RestartPolicy(delay=0))
    return replace(base, task=replace(base.task, networks=(NetworkReference(network_id),)))


def nodes_of(cluster: SmallCluster, service: Service) -> set[str]:
    cluster.settle()
    return {task.node_id for task in cluster.live(service.id) if task.status.state >= TaskState.ASSIGNED}


@pytest.fixture
def cluster() -> SmallCluster:
    """Return a cluster in which the node `able` can encrypt, and the node `plain` cannot."""
    cluster = SmallCluster()
    put_node(cluster, "able", True)
    put_node(cluster, "plain", False)
    return cluster


def test_default_applies_to_networks_without_the_option_and_survives_updates(cluster: SmallCluster) -> None:
    assert not is_encrypted(create_network(cluster, "before").spec.options)
    change_cluster(cluster, spec=ClusterSpec(encrypt_networks=True))
    stored: Cluster = cluster.store.cluster
    cluster.write(
        lambda tx: update_cluster(
            tx, stored.meta.version, ClusterSpec(name="new", encrypt_networks=None), Rotations(), 0
        )
    )
    cluster.write(lambda tx: create_ingress_network(tx, "ing"))
    made = (cluster.store.network("ing"), create_network(cluster, "a"), create_network(cluster, "b", encrypted="false"))
    assert [is_encrypted(network.spec.options) for network in made] == [True, True, False]
    put_node(cluster, "able", False)
    with pytest.raises(FailedPrecondition, match=rf"\(able: {PROBLEM}\).*encrypted=false"):
        create_network(cluster, "c")


@pytest.mark.parametrize("use", ["port", "route", "host port"])
def test_ports_and_routes_need_a_node_that_can_encrypt_the_ingress_network(cluster: SmallCluster, use: str) -> None:
    create_network(cluster, "ing", ingress=True, encrypted="")
    wanted = replace(spec(), mode=ServiceMode.GLOBAL)
    if use == "route":
        labels = route_labels([SHOP])
        wanted = replace(wanted, labels=labels, task=replace(wanted.task, service_labels=labels))
    else:
        mode = PublishMode.INGRESS if use == "port" else PublishMode.HOST
        wanted = replace(wanted, endpoint=EndpointSpec(ports=(PortConfig(target_port=80, publish_mode=mode),)))
    service = cluster.create(wanted)
    assert nodes_of(cluster, service) == ({"able", "plain"} if use == "host port" else {"able"})
    if use != "host port":
        refused = node_fits(cluster.store, cluster.live(service.id)[0], ())[1]
        assert [item.reasons for item in refused.objections] == [(f"cannot encrypt networks: {PROBLEM}",)]


def test_tasks_leave_a_node_that_can_no_longer_encrypt(cluster: SmallCluster) -> None:
    create_network(cluster, "safe", encrypted="")
    create_network(cluster, "open")
    safe, other = cluster.create(in_network(2, "safe")), cluster.create(replace(in_network(2, "open"), name="other"))
    cluster.run_agents()
    assert nodes_of(cluster, safe) == {"able"}
    put_node(cluster, "plain", True)
    put_node(cluster, "able", False)
    cluster.run_agents()
    assert (nodes_of(cluster, safe), nodes_of(cluster, other)) == ({"plain"}, {"able", "plain"})
    assert {task.status.err for task in cluster.tasks(safe.id) if task.node_id == "able"} == {
        "assigned node can no longer encrypt networks"
    }


def test_missing_wireguard_is_a_problem_only_in_a_cluster_with_encrypted_networks(cluster: SmallCluster) -> None:
    def problems() -> list[tuple[str, ...]]:
        found = with_encryption_problems(cluster.store, cluster.store.nodes())
        return [node.description.network_problems for node in found]

    assert problems() == [(), ()]
    create_network(cluster, "safe", encrypted="")
    assert problems() == [(), (f"this node cannot encrypt networks: {PROBLEM}",)]


def test_failed_handshakes_are_shown_unless_the_peer_is_down(cluster: SmallCluster) -> None:
    create_network(cluster, "safe", encrypted="")
    service = cluster.create(in_network(1, "safe"))
    cluster.run_agents()
    cluster.put_node(
        replace(cluster.node("able"), tunnel=Tunnel(bytes(32), "100.64.0.1"), unreachable_peers=("plain",))
    )

    def shown() -> tuple[str, str, list[float]]:
        (node,) = with_encryption_problems(cluster.store, [cluster.node("able")])
        findings = on_nodes(cluster.store, service, cluster.live(service.id))
        (metric,) = (item for item in LeaderCollector(cluster.store, []).collect() if "unreachable" in item.name)
        return (
            "".join(node.description.network_problems),
            "".join(map(str, findings)),
            [x.value for x in metric.samples],
        )

    problem, finding, counts = shown()
    assert "do not reach plain" in problem
    assert "open UDP port 7948" in finding
    assert counts == [1]
    down = cluster.node("plain")
    cluster.put_node(replace(down, status=replace(down.status, state=NodeState.DOWN)))
    assert shown() == ("", "", [0])


def encrypt_all(tx) -> None:
    update_cluster(tx, tx.cluster.meta.version, replace(tx.cluster.spec, encrypt_networks=True), Rotations(), 0)


def test_conversion_is_refused_for_a_node_without_wireguard(cluster: SmallCluster) -> None:
    with pytest.raises(FailedPrecondition, match=f"changed.*\nplain: {PROBLEM}"):
        cluster.write(encrypt_all)
    assert cluster.store.cluster.conversion is None


def test_node_that_joins_during_the_check_and_cannot_encrypt_ends_the_conversion(cluster: SmallCluster) -> None:
    put_node(cluster, "plain", True)
    back = create_network(cluster, "back")
    cluster.write(encrypt_all)
    put_node(cluster, "late", False)
    cluster.write(lambda tx: advance(tx, tx.cluster))
    assert f"late: {PROBLEM}" in cluster.store.cluster.conversion.error
    assert (cluster.store.cluster.spec.encrypt_networks, cluster.store.network("back")) == (None, back)
