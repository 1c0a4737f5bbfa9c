"""A drain, a changed label and a rebalance move a task as an update does."""

from dataclasses import replace

import pytest

from core.clock import SECOND
from core.model import Availability, NodeSpec, Placement, TaskState, UpdateOrder
from manager.hazards.nodes import of_drain
from manager.rules.clients import drain_timeout_of
from tests.support.memory.releases import migration, server
from tests.support.memory.site_specs import STOP_FIRST, published_web
from tests.support.memory.stalling import Stalling, always_served, deployed

DRAINED = NodeSpec(availability=Availability.DRAIN)
IN_ZONE = NodeSpec(labels={"zone": "a"})


def in_zone(image: str, **fields) -> Stalling:
    site = Stalling()
    for node in list(site.store.nodes()):
        site.change_node(node.id, spec=IN_ZONE)
    spec = published_web(image, **fields)
    site.deploy(replace(spec, task=replace(spec.task, placement=Placement(constraints=("node.labels.zone==a",)))))
    site.seen.clear()
    return site


@pytest.mark.parametrize("changes_leader", [False, True])
@pytest.mark.parametrize("spec", [replace(DRAINED, labels=IN_ZONE.labels), NodeSpec()], ids=["drain", "label"])
def test_start_first_task_stops_when_its_replacement_runs(spec: NodeSpec, changes_leader: bool):
    site = in_zone("slow:15")
    old = site.only("web")
    site.change_node(old.node_id, spec=spec)
    site.run(14)
    if changes_leader:
        site.change_leader()
    assert old.id in site.wanted("web")
    site.keeps_running.add(old.id)
    site.run(3)
    (new,) = site.wanted("web")
    assert site.task(new).node_id != old.node_id
    assert drain_timeout_of(site.store, site.task(old.id)) == 30 * SECOND
    assert always_served(site)


def test_task_stays_if_the_drain_is_undone():
    site = deployed(published_web("slow:15"))
    old = site.only("web")
    site.change_node(old.node_id, spec=DRAINED)
    site.run(2)
    site.change_node(old.node_id, spec=NodeSpec())
    site.run(30)
    assert site.only("web").id == old.id


def test_task_stays_while_its_replacements_fail():
    site = deployed(published_web("slow:15"))
    old = site.only("web")
    site.change_node(old.node_id, spec=DRAINED)
    for _ in range(4):
        site.run(10)
        site.report(site.wanted("web")[-1], TaskState.FAILED)
    assert site.of_route() == ["slow:15"]
    assert always_served(site)


def test_drain_stops_a_task_for_which_no_node_is_left():
    site = deployed(published_web())
    old = site.only("web")
    (other,) = {node.id for node in site.store.nodes()} - {old.node_id}
    assert not list(of_drain(site.store, site.node(old.node_id)))
    site.change_node(other, spec=DRAINED)
    (hazard,) = of_drain(site.store, site.node(old.node_id))
    assert hazard.message == "no other node can take the tasks of web, so they stop"
    site.change_node(old.node_id, spec=DRAINED)
    site.run(7)
    assert site.task(old.id).status.state is TaskState.SHUTDOWN


def test_drain_warns_if_the_other_nodes_are_full():
    spec = published_web(replicas=2)
    site = deployed(replace(spec, task=replace(spec.task, placement=Placement(max_replicas=1))))
    (hazard,) = of_drain(site.store, site.node(site.task(site.wanted("web")[0]).node_id))
    assert hazard.message == "no other node can take the tasks of web, so they stop"


def test_drain_waits_for_a_silent_node_that_could_take_the_task():
    site = deployed(published_web())
    old = site.only("web")
    (other,) = {node.id for node in site.store.nodes()} - {old.node_id}
    site.stall(other)
    site.change_node(old.node_id, spec=DRAINED)
    site.run(15)
    site.resume(other)
    site.run(3)
    assert site.only("web").node_id == other
    assert always_served(site)


@pytest.mark.parametrize("spec", [replace(DRAINED, labels=IN_ZONE.labels), NodeSpec()], ids=["drain", "label"])
def test_stop_first_task_stops_between_the_preparation_and_the_start_of_its_replacement(spec: NodeSpec):
    site = in_zone("web:1", update=STOP_FIRST, labels={"pyswarm.update.switch": "false"})
    old = site.only("web")
    site.change_node(old.node_id, spec=spec)
    site.wait(8)
    kept, new = site.wanted("web")
    assert kept == old.id
    site.report(new, TaskState.READY)
    assert site.wanted("web") == [new]
    assert site.task(new).desired_state is TaskState.READY
    site.report(old.id, TaskState.SHUTDOWN)
    assert site.task(new).desired_state is TaskState.RUNNING


def test_migration_finishes_on_a_drained_node():
    site = deployed(migration("m:1", retries=True), published_web(after="migrate"))
    site.send(migration("m:30", retries=True), published_web("web:2", after="migrate"))
    site.run(5)
    site.change_node(site.only("migrate").node_id, spec=DRAINED)
    assert "the drain waits for the end of task migrate.1" in site.findings("migrate")
    site.run(60)
    assert site.started.count(("migrate", "m:30")) == 1
    assert site.of_route() == ["web:2"]


def test_rebalance_starts_first_if_updates_do():
    site = deployed(published_web(replicas=2), server("worker", "w:1", 2, update=STOP_FIRST))
    for name, order in (("web", UpdateOrder.START_FIRST), ("worker", UpdateOrder.STOP_FIRST)):
        assert site.rebalance(site.named(name).id, 1, UpdateOrder.STOP_FIRST).rebalance.order is order
