"""Findings blame neither a release nor a service's command for what has happened to a node."""

from dataclasses import replace

import pytest

from core.model import ContainerStatus, NodeState, RestartCondition, RestartPolicy, TaskState
from core.settings.ready import START_PERIOD
from manager.diagnosis import Code, Severity, of_service, of_task, status_of
from manager.diagnosis.releases import suspected_release
from manager.orchestrator.start_conditions import has_completed
from tests.support.memory.agent_codes import with_code
from tests.support.memory.releases import server
from tests.support.memory.site_specs import web, with_task
from tests.support.memory.stalling import three_nodes

DB = server("db", "db:1")


def end_db(site, code=0, was_interrupted=True, cause=""):
    """End the database's task as its agent would report it. Return the ended task."""
    task = site.only("db")
    state = TaskState.FAILED if code else TaskState.COMPLETE
    error = f"task: non-zero exit ({code}){cause}" if code else ""
    container = ContainerStatus(exit_code=code, was_interrupted=was_interrupted)
    status = replace(task.status, timestamp=site.now, state=state, err=error, container=container)
    site.report_status(task.node_id, task.id, with_code(status))
    return site.task(task.id)


def cut_power(site):
    end_db(site, 255, was_interrupted=False, cause=": its host lost power or was restarted")


def lose_node(site):
    site.stall(site.only("db").node_id)


def lose_leader(site):
    site.set_state(site.only("db").node_id, NodeState.UNKNOWN)


def lose_node_briefly(site):
    node_id = site.only("db").node_id
    site.stall(node_id)
    site.resume(node_id)


def lose_engine_briefly(site):
    node_id = site.only("db").node_id
    site.report_engine(node_id, "timeout")
    site.report_engine(node_id, "")


def remove_node(site):
    node = site.node(site.only("db").node_id)
    site.write(lambda tx: tx.delete(type(node), node.id))


def deployed(*specs):
    site = three_nodes()
    site.deploy(*specs)
    return site


@pytest.mark.parametrize(
    "fault", [lose_node, lose_leader, lose_node_briefly, lose_engine_briefly, remove_node, cut_power, end_db]
)
def test_release_is_not_suspected_after_the_fault_of_a_node(fault):
    site = deployed(web("web:1"), DB)
    site.deploy(web("web:2"), DB)
    assert suspected_release(site.store, site.named("web"), site.now).number == 2
    fault(site)
    site.run(10)
    assert suspected_release(site.store, site.named("web"), site.now) is None


@pytest.mark.parametrize("fault", [lose_node, lose_node_briefly, lose_engine_briefly, cut_power, end_db])
def test_fault_before_a_release_does_not_excuse_it(fault):
    site = deployed(web("web:1"), DB)
    fault(site)
    site.run(60)
    site.deploy(web("web:2"), DB)
    assert suspected_release(site.store, site.named("web"), site.now).number == 2


@pytest.mark.parametrize("code", [0, 137, 143])
def test_restart_of_the_engine_is_not_blamed_on_the_command(code):
    site = deployed(DB)
    cut_power(site)
    site.run(100)
    (of_ended,) = of_task(site.store, end_db(site, code), site.now)
    assert "the service needs no change" in of_ended.advice
    assert "replicated-job" not in status_of(site.store, site.named("db"), site.now).slots[0].error
    site.run(20)
    (finding,) = (item for item in of_service(site.store, site.named("db"), site.now) if item.code is Code.FAILURES)
    assert finding.severity is Severity.NOTE
    assert finding.message.count("its engine has stopped it") == 1


@pytest.mark.parametrize(("code", "cause"), [(1, ""), (139, ""), (137, ": it ran out of memory (OOM)")])
def test_crash_after_a_signal_to_reload_is_an_error(code, cause):
    site = deployed(DB)
    end_db(site, code, cause=cause)
    assert of_service(site.store, site.named("db"), site.now)[0].severity is Severity.ERROR
    assert "engine" not in site.findings("db")


@pytest.mark.parametrize("state", [state for state in TaskState if state >= TaskState.RUNNING])
def test_interrupted_task_counts_as_failed_only_if_it_has_ended_by_itself(state):
    """After a power cut, an agent also reports the interruption for a task that the manager has stopped since."""
    site = deployed(server("db", "db:1", labels={START_PERIOD: "5m"}))
    task = site.only("db")
    status = replace(task.status, timestamp=site.now, state=state, container=ContainerStatus(was_interrupted=True))
    site.write(lambda tx: tx.update(replace(task, status=status)))
    codes = {finding.code for finding in of_service(site.store, site.named("db"), site.now)}
    assert (Code.FAILURES in codes) == (state in (TaskState.COMPLETE, TaskState.FAILED, TaskState.REJECTED))


def test_interrupted_task_completes_without_the_defaults_of_safe():
    site = deployed(with_task(DB, restart=RestartPolicy(RestartCondition.ON_FAILURE)))
    end_db(site)
    site.run(10)
    assert site.wanted("db") == []
    assert has_completed(site.store, site.named("db"))
    assert not any(item.is_problem for item in of_service(site.store, site.named("db"), site.now))
