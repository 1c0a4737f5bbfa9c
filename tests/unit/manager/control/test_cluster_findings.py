"""Findings about nodes, managers and volumes, and what a node's reports mean for a service."""

from dataclasses import replace

import pytest

from core.model import (
    ManagerStatus,
    Network,
    NetworkReference,
    NetworkSpec,
    NodeState,
    Placement,
    PortError,
    Reachability,
)
from core.model.network import NetworkError
from core.model.status import NodeReport, ReportCode
from manager.diagnosis import Code, Severity, of_service
from manager.diagnosis.cluster import merged, of_managers, of_objects
from tests.support.memory.small_cluster import spec
from tests.support.memory.stage import make_node
from tests.support.memory.volume_cluster import VolumeCluster, mount, using


def report(cluster: VolumeCluster, node_id: str, *reports: NodeReport) -> None:
    own = cluster.node(node_id).description
    texts = tuple(item.message for item in reports if item.code != ReportCode.REPAIR)
    cluster.change_node(node_id, description=replace(own, reports=reports, network_problems=texts))


@pytest.mark.parametrize(
    ("other_node", "blocked", "code"),
    [("b", ("b",), Code.DATA_PATH), ("b", (), Code.DATA_PATH), ("b", ("c",), Code.HOST), ("a", (), Code.HOST)],
    ids=["peer-is-blocked", "all-are-blocked", "unrelated-node", "tasks-on-one-node"],
)
def test_closed_udp_port_concerns_a_service_whose_network_spans_it(other_node: str, blocked, code: Code):
    cluster = VolumeCluster()
    for name in "abc":
        cluster.change_node(name, description=replace(cluster.node(name).description, network_features=("overlay",)))
    cluster.write(lambda tx: tx.create(Network("back", spec=NetworkSpec("back"))))
    web, _ = (
        cluster.deploy(
            spec(name=name, networks=(NetworkReference("back"),), placement=Placement((f"node.id=={node}",)))
        )
        for name, node in (("web", "a"), ("db", other_node))
    )
    report(cluster, "a", NodeReport(ReportCode.DATA_PATH, "open the port", blocked))
    (problem,) = (item for item in of_service(cluster.store, web, cluster.now) if item.is_problem)
    assert (problem.code, problem.remedy) == (code, "a: open the port")


def test_reports_of_a_node_keep_their_codes_and_unknown_codes_are_shown():
    cluster = VolumeCluster()
    report(cluster, "b", *(NodeReport(code, f"about {code}") for code in ("data-path", "repair", "from-the-future")))
    assert [(item.subject.name, item.code, item.severity) for item in of_objects(cluster.store, cluster.now)] == [
        ("b", Code.DATA_PATH, Severity.ERROR),
        ("b", Code.REPAIR, Severity.WARNING),
        ("b", Code.HOST, Severity.WARNING),
    ]


def test_lost_home_is_a_finding_about_its_node_its_volume_and_its_service():
    cluster = VolumeCluster()
    db = cluster.deploy(using())
    cluster.set_state(cluster.volume().node_id, NodeState.DOWN)
    own = of_service(cluster.store, db, cluster.now)
    of_node, of_volume, *of_db = merged([*own, *of_objects(cluster.store, cluster.now)])
    assert of_node.message.endswith("except those that stay with its volumes")
    assert of_node.command == "", "the removal of a node with data is not offered"
    assert (of_volume.subject.name, of_volume.services) == ("data", ("db",))
    assert f"db.1 waits for its data: {of_volume.message}" in [item.message for item in of_db]


def test_tasks_that_wait_for_the_same_data_share_a_finding():
    cluster = VolumeCluster()
    db = cluster.deploy(using(mount(sharing="all"), replicas=3))
    cluster.set_state(cluster.volume().node_id, NodeState.DOWN)
    (found,) = (item for item in of_service(cluster.store, db, cluster.now) if item.code is Code.VOLUME)
    assert found.message.startswith("db.1, db.2, db.3 wait for their data: volume data is on")


@pytest.mark.parametrize(
    ("reachable", "expected"),
    [
        ((1,), []),
        ((1, 1), [("cluster", "two managers tolerate no failure: if either fails, the cluster cannot be changed")]),
        ((1, 1, 1), []),
        ((1, 1, 0), [("node", "manager cannot be reached; 2 of 3 answer: one more failure stops all changes")]),
        ((1, 1, 1, 1, 0), [("node", "manager cannot be reached; 4 of 5 answer: the cluster can lose 1 more")]),
    ],
)
def test_managers_that_endanger_the_quorum_are_findings(reachable, expected):
    states = (Reachability.REACHABLE if is_up else Reachability.UNREACHABLE for is_up in reachable)
    nodes = [replace(make_node(str(n)), manager=ManagerStatus(reachability=state)) for n, state in enumerate(states)]
    assert [(item.subject.kind, item.message) for item in of_managers(nodes)] == expected


def test_own_faults_of_a_node_are_not_reported_as_closed_ports():
    cluster = VolumeCluster()
    cluster.write(lambda tx: tx.create(Network("back", spec=NetworkSpec("back", options={"encrypted": ""}))))
    for name in "abc":
        features = ("overlay", "wireguard")
        cluster.change_node(name, description=replace(cluster.node(name).description, network_features=features))
    report(
        cluster, "a", *(NodeReport(code, "closed", ("b",)) for code in (ReportCode.DATA_PATH, ReportCode.RELAY_PORT))
    )
    cluster.change_node("a", unreachable_peers=("b",))

    def texts() -> list[str]:
        return [f"{item.message}{item.remedy}" for item in of_objects(cluster.store, cluster.now)]

    assert len(texts()) == 3
    report(cluster, "b", NodeReport(ReportCode.NO_INGRESS, "the id is taken"))
    errors = (NetworkError("ingress", "the id is taken"),)
    cluster.change_node("b", network_errors=errors, port_errors=(PortError(7947, "the port is taken"),))
    assert texts() == ["the port is taken", "the id is taken"]


def test_partners_of_a_node_that_reaches_nobody_are_not_blamed():
    cluster = VolumeCluster()
    for name in "ac":
        report(cluster, name, NodeReport(ReportCode.DATA_PATH, "open the port", ("b",)))
    assert [item.subject.name for item in of_objects(cluster.store, cluster.now)] == ["a", "c"]
    report(cluster, "b", NodeReport(ReportCode.DATA_PATH, "open the port"))
    assert [item.subject.name for item in of_objects(cluster.store, cluster.now)] == ["b"]
