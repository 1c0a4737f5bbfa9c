"""The warnings about a change of a node or a rebalance say what then happens."""

from dataclasses import replace

import pytest

from core.errors import FailedPrecondition
from core.model import Availability, NodeSpec, Placement, Role, ServiceSpec
from core.settings.hazards import HazardCode
from manager.hazards.judge import hazards_of
from manager.hazards.proposal import Proposal
from tests.support.memory.quorums import NEEDED, Members, database
from tests.support.memory.releases import migration
from tests.support.memory.site_specs import on_workers, published_web, reserving, worker
from tests.support.memory.small_cluster import SmallCluster
from tests.support.memory.stalling import PROMOTED, Stalling, deployed
from tests.support.memory.volume_cluster import VolumeCluster, using

DRAINED = NodeSpec(availability=Availability.DRAIN)


def codes(cluster: SmallCluster, proposal: Proposal) -> set[tuple[str, HazardCode]]:
    return {(hazard.service, hazard.code) for hazard in hazards_of(cluster.store, proposal)}


def change_of(cluster: SmallCluster, node_id: str, spec: NodeSpec) -> Proposal:
    return Proposal(updated_node=replace(cluster.node(node_id), spec=spec))


@pytest.mark.parametrize("is_safe", [True, False], ids=["safe", "swarm"])
@pytest.mark.parametrize("has_other_node", [True, False], ids=["room", "no room"])
@pytest.mark.parametrize("spec", [PROMOTED, DRAINED], ids=["promote", "drain"])
@pytest.mark.parametrize(
    "service", [published_web("slow:3"), worker(), worker(2)], ids=["start-first", "single", "two"]
)
def test_warning_matches_the_outcome(service: ServiceSpec, spec: NodeSpec, has_other_node: bool, is_safe: bool):
    site = Stalling()
    site.change_node("node-0", spec=NodeSpec(), role=Role.WORKER)
    site.change_node("node-1", spec=DRAINED, role=Role.WORKER)
    (site.deploy if is_safe else site.create)(on_workers(service))
    site.run(10)
    if has_other_node:
        site.change_node("node-1", spec=NodeSpec())
    before = site.serving("web")
    announced = codes(site, change_of(site, "node-0", spec))

    site.change_node("node-0", spec=spec, role=spec.role)
    seen = []
    for _ in range(30):
        site.run(1)
        seen.append(site.serving("web"))
    if seen[-1] == before:
        outcome = HazardCode.LEFT_OVER
    elif all(seen):
        outcome = HazardCode.MOVED
    else:
        outcome = HazardCode.RESTARTED if seen[-1] else HazardCode.STOPPED
    assert announced == {("web", outcome)}


@pytest.mark.parametrize(("service", "is_down"), [(worker(), True), (published_web(), False)])
def test_warning_about_a_task_that_stays_names_the_outage_of_its_later_move(service: ServiceSpec, is_down: bool):
    site = Stalling()
    site.change_node("node-0", spec=NodeSpec(), role=Role.WORKER)
    site.change_node("node-1", spec=DRAINED)
    site.deploy(on_workers(service))
    (hazard,) = hazards_of(site.store, change_of(site, "node-0", PROMOTED))
    assert hazard.message.endswith("down for a moment when they move") == is_down


def test_unrelated_label_has_no_warning():
    site = deployed(on_workers(published_web()))
    assert not codes(site, change_of(site, site.only("web").node_id, NodeSpec(labels={"rack": "1"})))


def test_promotion_names_the_database_that_it_stops():
    cluster = VolumeCluster()
    cluster.deploy(on_workers(using()))
    assert codes(cluster, change_of(cluster, cluster.volume().node_id, PROMOTED)) == {("db", HazardCode.STOPPED)}


@pytest.mark.parametrize(("is_planned", "code"), [(True, HazardCode.LEFT_OVER), (False, HazardCode.STOPPED)])
def test_mistyped_constraint_stops_a_database_only_without_a_plan(is_planned: bool, code: HazardCode):
    cluster = VolumeCluster()
    spec = cluster.deploy(using()).spec
    mistyped = replace(spec, task=replace(spec.task, placement=Placement(constraints=("node.labels.dsik==ssd",))))
    assert codes(cluster, Proposal({"db": mistyped}, is_planned=is_planned)) == {("db", code)}


def test_promotion_that_costs_a_quorum_is_refused():
    cluster = Members(on_workers(database()))
    cluster.lose(1)
    with pytest.raises(FailedPrecondition, match=NEEDED):
        cluster.set_node(2, PROMOTED)


def test_drain_and_rebalance_say_that_a_migration_finishes():
    site = Stalling()
    site.send(migration("m:60"), published_web(after="migrate"))
    site.run(5)
    for proposal in (change_of(site, site.only("migrate").node_id, DRAINED), Proposal(rebalanced=["migrate"])):
        assert codes(site, proposal) == {("migrate", HazardCode.LEFT_OVER)}


def test_rebalance_warns_only_of_a_single_stop_first_task():
    proposal = Proposal(rebalanced=["web"])
    site = deployed(worker())
    assert codes(site, proposal) == {("web", HazardCode.RESTARTED)}
    assert not codes(site, replace(proposal, starts_first=True))
    assert not codes(deployed(worker(2)), proposal)
    assert not codes(deployed(published_web()), proposal)


def with_room_for_one_more_task() -> Stalling:
    """Return a cluster in which `web` and `api` are on node-0, and `other` has half of node-1."""
    site = Stalling()
    site.change_node("node-1", spec=DRAINED)
    site.deploy(reserving(worker(), 2), reserving(replace(worker(), name="api"), 2))
    site.change_node("node-1", spec=NodeSpec())
    site.create(reserving(replace(worker(), name="other", labels={}), 2))
    site.run(10)
    return site


def test_drain_names_all_services_that_compete_for_too_little_room():
    site = with_room_for_one_more_task()
    assert codes(site, change_of(site, "node-0", DRAINED)) == {(name, HazardCode.STOPPED) for name in ("web", "api")}


def test_second_drain_names_a_service_that_still_waits_for_a_node():
    site = with_room_for_one_more_task()
    site.change_node("node-0", spec=DRAINED)
    stopped = {(name, HazardCode.STOPPED) for name in ("web", "api", "other")}
    assert codes(site, change_of(site, "node-1", DRAINED)) == stopped
