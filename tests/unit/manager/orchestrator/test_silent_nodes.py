"""A node's silence is a reason to start tasks elsewhere, not yet to stop any."""

from dataclasses import replace

import pytest

from core.clock import SECOND, SETTLING_TIME
from core.errors import InvalidArgument
from core.model import (
    Availability,
    ClusterSpec,
    NodeSpec,
    Placement,
    RestartCondition,
    RestartPolicy,
    ServiceMode,
    Task,
    TaskState,
)
from core.settings.releases import Cause, State
from manager.diagnosis import of_service
from manager.hazards.nodes import of_drain
from manager.rules.last_servers import last_servers, may_need
from manager.rules.nodes import is_silent
from manager.validation.cluster import validate_cluster_spec
from tests.support.memory.clock_steps import step_clock
from tests.support.memory.releases import migration, release_of, server
from tests.support.memory.site import app
from tests.support.memory.site_specs import STOP_FIRST, published_web
from tests.support.memory.stalling import Stalling, always_served, deployed
from tests.support.memory.volume_cluster import mount, using

DAY = 24 * 3600


def test_clients_go_to_other_replicas_and_the_tasks_stay_if_the_node_returns():
    site = deployed(published_web(replicas=2))
    before = site.wanted("web")
    node_id = site.task(before[0]).node_id
    site.stall(node_id)
    assert (len(site.of_route()), len(site.of_port()), len(site.of_name("web"))) == (1, 1, 1)
    site.run(19)
    assert len(site.of_route()) == 2, "the replacement serves"
    site.resume(node_id)
    site.run(12)
    assert [task.id for task in site.tasks(site.named("web").id)] == before
    assert len(site.of_route()) == 2
    assert always_served(site)


def _with_node_refused_by_a_wrong_clock() -> tuple[Stalling, Task]:
    """Set the leader's clock 80 days ahead, so that the certificate of the task's node seems expired."""
    site = deployed(published_web())
    task = site.only("web")
    site.change_node(task.node_id, certificate_expires_at=site.now + 50 * DAY * SECOND)
    step_clock(site, 80 * DAY)
    site.stall(task.node_id)
    return site, task


def test_tasks_stay_while_a_clock_that_is_ahead_keeps_their_node_out():
    site, task = _with_node_refused_by_a_wrong_clock()
    site.run(30)
    site.wait(600)
    step_clock(site, -80 * DAY)
    site.resume(task.node_id)
    site.run(12)
    assert site.wanted("web") == [task.id]


def test_tasks_of_a_node_with_an_expired_certificate_are_replaced_once_the_clock_is_trusted():
    site, task = _with_node_refused_by_a_wrong_clock()
    site.run(30)
    site.wait(SETTLING_TIME / SECOND)
    assert task.id not in site.wanted("web")


def test_last_task_keeps_its_clients_until_its_replacement_runs_however_long_that_takes():
    site = deployed(published_web("slow:40"))
    old = site.only("web")
    site.stall(old.node_id)
    site.run(35)
    assert site.of_route() == site.of_port() == site.of_name("web") == ["slow:40"]
    assert old.id in site.wanted("web")
    assert "keeps its clients until a replacement runs" in site.findings("web")
    site.run(10)
    assert old.id not in site.wanted("web")
    assert always_served(site)


@pytest.mark.parametrize("seconds", [19, 25, 35])
def test_last_task_is_served_whenever_its_engine_returns(seconds: int):
    site = deployed(published_web("slow:30"))
    node_id = site.only("web").node_id
    site.report_engine(node_id, "timeout")
    site.run(seconds)
    site.report_engine(node_id, "")
    site.run(40)
    assert len(site.wanted("web")) == 1
    assert always_served(site)


def test_replacement_stays_if_the_returned_node_has_lost_its_containers():
    site = deployed(published_web())
    old = site.only("web")
    site.stall(old.node_id)
    site.run(10)
    (replacement,) = set(site.wanted("web")) - {old.id}
    site.resume(old.node_id)
    site.run(5)
    site.report(old.id, TaskState.FAILED)
    site.run(30)
    assert site.wanted("web") == [replacement]
    assert always_served(site)


def test_failed_replacement_is_restarted_while_the_old_task_keeps_its_clients():
    site = deployed(published_web("slow:8"))
    old = site.only("web")
    site.stall(old.node_id)
    (first,) = set(site.wanted("web")) - {old.id}
    site.report(first, TaskState.FAILED)
    site.run(30)
    assert site.wanted("web") not in ([], [old.id], [first])
    assert always_served(site)


@pytest.mark.parametrize(("setting", "seconds"), [(None, 20), (45 * SECOND, 45)])
def test_single_stop_first_task_waits_for_the_grace_period(setting: int | None, seconds: int):
    site = deployed(published_web(update=STOP_FIRST, labels={"pyswarm.update.switch": "false"}))
    site.write(lambda tx: tx.change(tx.cluster, spec=replace(tx.cluster.spec, node_grace_period=setting)))
    old = site.only("web")
    site.stall(old.node_id)
    site.run(seconds - 1)
    assert site.wanted("web") == [old.id]
    assert site.of_route() == site.of_port() == site.of_name("web") == ["web:1"]
    assert "waits for the node for another 1s" in site.findings("web")
    site.run(3)
    assert [task.id for task in site.running(site.named("web").id)] != [old.id]
    assert old.id not in site.wanted("web")


def test_new_leader_gives_a_silent_node_time_to_connect():
    site = deployed(server("worker", "w:1", update=STOP_FIRST))
    old = site.only("worker")
    site.stall(old.node_id)
    site.run(18)
    site.change_leader()
    site.run(9)
    assert site.wanted("worker") == [old.id]
    site.run(2)
    assert old.id not in site.wanted("worker")


def test_drain_ends_the_wait_for_a_silent_node():
    site = deployed(server("worker", "w:1", update=STOP_FIRST))
    old = site.only("worker")
    site.run(10)
    site.stall(old.node_id)
    (hazard,) = of_drain(site.store, site.node(old.node_id))
    assert hazard.message.endswith("unless it is off, these then run twice: worker")
    site.change_node(old.node_id, spec=NodeSpec(availability=Availability.DRAIN))
    (new,) = site.wanted("worker")
    assert new != old.id
    assert site.task(new).desired_state is TaskState.RUNNING


@pytest.mark.parametrize("mode", [ServiceMode.GLOBAL, ServiceMode.REPLICATED], ids=["global", "without restarts"])
def test_task_that_no_node_can_take_over_waits_five_minutes(mode: ServiceMode):
    spec = server("agent", "a:1", None if mode is ServiceMode.GLOBAL else 1, mode=mode, update=STOP_FIRST)
    if mode is ServiceMode.REPLICATED:
        spec = replace(spec, task=replace(spec.task, restart=RestartPolicy(RestartCondition.NONE)))
    site = deployed(spec)
    before = site.wanted("agent")
    site.stall(site.task(before[0]).node_id)
    site.run(299)
    assert site.wanted("agent") == before
    site.run(2)
    assert before[0] not in site.wanted("agent")


def migrating(is_job: bool) -> tuple[Stalling, Task]:
    site = deployed(migration("m:1", retries=True, is_job=is_job), published_web(after="migrate"))
    site.send(migration("m:30", retries=True, is_job=is_job), published_web("web:2", after="migrate"))
    site.run(5)
    task = site.only("migrate")
    site.stall(task.node_id)
    return site, task


@pytest.mark.parametrize("is_job", [False, True])
def test_migration_waits_for_its_node_and_its_result_counts(is_job: bool):
    site, task = migrating(is_job)
    site.run(290)
    site.resume(task.node_id)
    site.run(60)
    assert release_of(site, 2).state == State.SUCCEEDED
    assert site.started.count(("migrate", "m:30")) == 1


@pytest.mark.parametrize("is_job", [False, True])
def test_migration_whose_end_is_unknown_fails_its_release_and_is_not_repeated(is_job: bool):
    site, task = migrating(is_job)
    site.run(330)
    release = release_of(site, 2)
    assert (release.state, release.cause.code) == (State.REVERTED, Cause.ONE_SHOT_FAILED)
    assert f"on host-{task.node_id} is unknown" in release.cause.message
    assert "is unknown" in site.findings("migrate")
    site.resume(task.node_id)
    site.run(60)
    assert site.started.count(("migrate", "m:30")) == 1


@pytest.mark.parametrize("is_job", [False, True])
def test_advice_ends_the_wait_of_a_migration(is_job: bool):
    site, _ = migrating(is_job)
    site.run(30)
    site.follow_advice("migrate")
    assert "may still run" not in site.findings("migrate")
    assert release_of(site, 2).cause.code == Cause.ONE_SHOT_FAILED


def test_errors_during_a_silence_prolong_the_watch_and_revert_nothing():
    site = deployed(published_web())
    site.send(published_web("web:2"))
    site.run(5)
    (other,) = {node.id for node in site.store.nodes()} - {site.live(site.named("web").id)[-1].node_id}
    site.stall(other)
    for _ in range(15):
        site.request("web", 20, errors=16)
    site.resume(other)
    for _ in range(5):
        site.request("web", 20)
    assert release_of(site, 2).state == State.RUNNING
    for _ in range(40):
        site.request("web", 20)
    assert release_of(site, 2).state == State.SUCCEEDED


@pytest.mark.parametrize(("has_database", "state"), [(False, State.REVERTED), (True, State.SUCCEEDED)])
def test_silent_node_excuses_errors_everywhere_only_if_no_other_can_do_its_work(has_database: bool, state: State):
    database = app("db", "db:1")
    site = deployed(published_web(replicas=2), database)
    site.send(published_web("web:2", replicas=2), database)
    site.run(5)
    (node,) = (node for node in site.store.nodes() if (node.id == site.only("db").node_id) == has_database)
    site.stall(node.id)
    for _ in range(15):
        site.request("web", 20, errors=20)
    site.resume(node.id)
    assert site.finish(2).state == state


def test_bad_release_does_not_pass_because_of_a_silence():
    site = deployed(published_web())
    site.send(published_web("web:2"))
    site.run(2)
    (other,) = {node.id for node in site.store.nodes()} - {site.live(site.named("web").id)[-1].node_id}
    site.stall(other)
    for second in range(50):
        site.request("web", 20, errors=20)
        if second == 17:
            site.resume(other)
    assert release_of(site, 2).cause.code == Cause.ERRORS


def test_bad_release_is_reverted_during_an_extended_grace_period():
    site = deployed(published_web())
    site.send(published_web("web:2"))
    site.run(2)
    (other,) = {node.id for node in site.store.nodes()} - {site.live(site.named("web").id)[-1].node_id}
    database = using(mount(placement="pin"))
    database = replace(database, task=replace(database.task, placement=Placement(constraints=(f"node.id=={other}",))))
    site.create(database)
    site.run(2)
    site.stall(other)
    site.change_node(other, status=replace(site.node(other).status, relay_responds=True))
    for _ in range(40):
        site.request("web", 20, errors=20)
    assert is_silent(site.node(other))
    assert release_of(site, 2).cause.code == Cause.ERRORS


def test_new_task_waits_only_for_the_last_servers_that_it_may_need():
    database = app("db", "db:1", update=STOP_FIRST, labels={"pyswarm.update.switch": "false"})
    site = deployed(database, published_web(replicas=2))
    node_id = site.only("db").node_id
    site.stall(node_id)
    replacement = site.task(site.wanted("web")[-1])
    (needed,) = last_servers(site.store, {node_id})
    assert needed.service_name == "db"
    assert may_need(site.store, replacement, needed)
    assert not may_need(site.store, replace(replacement, spec=replace(replacement.spec, networks=())), needed)
    assert not may_need(site.store, replacement, replace(needed, is_leaving=True))


@pytest.mark.parametrize("period", [-1, 301 * SECOND])
def test_grace_period_has_limits(period: int):
    with pytest.raises(InvalidArgument, match="from 0s to 5m0s"):
        validate_cluster_spec(ClusterSpec(node_grace_period=period))


def test_task_that_was_still_starting_stays_too():
    site = deployed(published_web("slow:5"))
    site.update(site.named("web").id, replace(site.named("web").spec, replicas=2))
    site.run(2)
    before = site.wanted("web")
    site.stall(site.task(before[-1]).node_id)
    site.run(10)
    site.resume(site.task(before[-1]).node_id)
    site.run(15)
    assert site.wanted("web") == before


def test_task_that_never_gets_ready_after_a_stall_gives_way_to_its_replacement():
    site = deployed(published_web("slow:5"))
    site.update(site.named("web").id, replace(site.named("web").spec, replicas=2))
    site.run(2)
    stuck = site.task(site.wanted("web")[-1])
    site.stall(stuck.node_id)
    site.run(10)
    site.reconnect(stuck.node_id)
    site.run(280)
    assert stuck.id in site.wanted("web")
    site.run(20)
    assert stuck.id not in site.wanted("web")
    assert len(site.of_route()) == 2


def test_stop_first_update_waits_until_a_silent_node_has_stopped_the_old_task():
    site = deployed(server("worker", "w:1", update=STOP_FIRST))
    old = site.only("worker")
    site.keeps_running.add(old.id)
    site.send(server("worker", "w:2", update=STOP_FIRST))
    site.run(3)
    site.stall(old.node_id)
    site.run(19)
    site.reconnect(old.node_id)
    site.run(10)
    assert ("worker", "w:2") not in site.started
    site.keeps_running.clear()
    site.run(3)
    assert ("worker", "w:2") in site.started


def test_watch_of_a_switch_goes_on_while_some_new_tasks_are_on_a_silent_node():
    site = deployed(published_web(replicas=2))
    site.send(published_web("web:2", 2))
    site.run(12)
    node_id = site.task(site.wanted("web")[-1]).node_id
    began = site.named("web").trial.step_started_at
    site.stall(node_id)
    site.wait(0.5)
    site.resume(node_id)
    assert site.named("web").trial.step_started_at == began > 0


def test_task_that_a_stall_has_made_fail_does_not_count_against_its_release():
    site = deployed(published_web(labels={"pyswarm.update.switch": "false"}))
    site.send(published_web("slow:3", labels={"pyswarm.update.switch": "false"}))
    site.run(1)
    new = site.task(site.wanted("web")[-1])
    site.stall(new.node_id)
    site.run(10)
    site.resume(new.node_id)
    site.report(new.id, TaskState.REJECTED)
    site.run(40)
    assert release_of(site, 2).state == State.SUCCEEDED
    assert not [item for item in of_service(site.store, site.named("web"), site.now) if item.is_problem]


def test_clients_stay_with_the_new_version_while_its_only_task_is_on_a_silent_node():
    site = deployed(published_web())
    site.send(published_web("slow:30"))
    site.run(35)
    site.stall(site.task(site.wanted("web")[-1]).node_id)
    site.run(19)
    assert site.of_route() == site.of_name("web") == ["slow:30"]
    site.run(3)
    assert site.of_route() == site.of_name("web") == ["web:1"], "the old version serves once the node is lost"
    site.run(60)
    assert release_of(site, 2).state == State.SUCCEEDED


def test_findings_do_not_call_a_revert_manually_requested():
    stop_first = {"update": STOP_FIRST, "labels": {"pyswarm.update.switch": "false"}}
    site = deployed(published_web("slow:9", **stop_first))
    site.send(published_web("web:2", **stop_first))
    site.run(3)
    site.report(site.only("web").id, TaskState.FAILED)
    site.run(3)
    assert "release 2 is being reverted" in site.findings("web")


def test_old_version_on_another_node_does_not_stand_in_for_the_last_new_task():
    site = deployed(published_web())
    old = site.only("web")
    site.change_node(old.node_id, spec=NodeSpec(availability=Availability.PAUSE))
    site.send(published_web("web:2"))
    site.run(5)
    new = site.task(site.wanted("web")[-1])
    assert new in last_servers(site.store, {new.node_id})
    assert "web" not in [task.service_name for task in last_servers(site.store, {old.node_id})]
