"""The steps and states of a task on its node.

The ids in the test names refer to docs/internals/swarm-behaviour.md.
"""

import pytest

from core.model import ContainerStatus, NetworkAddress, TaskState, TaskStatus
from tests.support.data.tasks import make_task
from worker.executor import machine
from worker.executor.machine import Call, Observed

S = TaskState


def walk(state: TaskState, desired: TaskState, released: bool = True) -> list[tuple[Call | None, TaskState]]:
    """Let all steps after `state` succeed. Return the call and the new state of each step."""
    steps = []
    while (step := machine.next_step(state, desired, released)) is not None:
        steps.append((step.call, step.reaches))
        state = step.reaches
    return steps


def test_AGT_01_task_stays_ready_until_its_desired_state_is_running():
    to_ready = [(None, S.ACCEPTED), (None, S.PREPARING), (Call.PREPARE, S.READY)]
    to_complete = [(None, S.STARTING), (Call.START, S.RUNNING), (Call.WAIT, S.COMPLETE)]
    assert walk(S.ASSIGNED, S.READY) == to_ready
    assert walk(S.READY, S.READY) == []
    assert walk(S.READY, S.RUNNING) == to_complete
    assert walk(S.ASSIGNED, S.RUNNING) == to_ready + to_complete
    assert walk(S.ASSIGNED, S.COMPLETE) == to_ready + to_complete


@pytest.mark.parametrize("state", [S.NEW, S.PENDING, S.ASSIGNED])
def test_AGT_01_new_task_is_accepted_first(state):
    assert walk(state, S.RUNNING)[0] == (None, S.ACCEPTED)


@pytest.mark.parametrize("state", [S.ASSIGNED, S.ACCEPTED, S.PREPARING, S.READY])
def test_AGT_02_task_that_fails_before_starting_is_rejected(state):
    status = machine.failed(TaskStatus(state=state, message="accepted"), "no such image", Observed(), now=7)
    assert (status.state, status.err, status.message, status.timestamp) == (S.REJECTED, "no such image", "accepted", 7)


@pytest.mark.parametrize("state", [S.STARTING, S.RUNNING])
def test_AGT_02_task_that_fails_after_starting_has_an_exit_code(state):
    observed = Observed(ContainerStatus(container_id="c", exit_code=3))
    status = machine.failed(TaskStatus(state=state), "task: non-zero exit (3)", observed, now=7)
    assert status.state == S.FAILED
    assert status.container == ContainerStatus(container_id="c", exit_code=3)


@pytest.mark.parametrize("desired", [S.SHUTDOWN, S.REMOVE])
@pytest.mark.parametrize("state", [S.ASSIGNED, S.ACCEPTED, S.PREPARING, S.READY, S.STARTING, S.RUNNING])
def test_AGT_04_task_can_be_shut_down_in_every_state(state, desired):
    assert walk(state, desired) == [(Call.SHUTDOWN, S.SHUTDOWN)]


@pytest.mark.parametrize("state", [S.COMPLETE, S.SHUTDOWN, S.FAILED, S.REJECTED, S.ORPHANED])
def test_AGT_04_final_states_have_no_next_step(state):
    assert walk(state, S.SHUTDOWN) == walk(state, S.REMOVE) == walk(state, S.RUNNING) == []


def test_AGT_04_running_task_stops_only_after_its_release():
    """A task is released when no node sends new connections to it any more."""
    assert walk(S.RUNNING, S.SHUTDOWN, released=False) == [(Call.WAIT, S.COMPLETE)]
    assert walk(S.STARTING, S.SHUTDOWN, released=False) == [(Call.SHUTDOWN, S.SHUTDOWN)]


def test_AGT_09_update_that_lowers_the_desired_state_is_refused():
    task = make_task(desired=S.SHUTDOWN)
    assert machine.updated(task, make_task(desired=S.RUNNING)) is task
    higher = make_task(desired=S.REMOVE)
    assert machine.updated(task, higher) is higher


def test_status_keeps_the_container_if_a_step_reports_no_container():
    container = ContainerStatus(container_id="c", address="172.17.0.2")
    status = TaskStatus(state=S.RUNNING, container=container)
    stopped = machine.succeeded(status, machine.Step(Call.SHUTDOWN, S.SHUTDOWN, "shutdown"), Observed(), now=9)
    assert stopped == TaskStatus(timestamp=9, state=S.SHUTDOWN, message="shutdown", container=container)


def test_task_starts_only_when_its_networks_are_connected():
    assert machine.next_step(S.READY, S.RUNNING, released=False, connected=False) is None
    assert machine.next_step(S.STARTING, S.RUNNING, released=False, connected=False).call is Call.START
    assert machine.next_step(S.READY, S.SHUTDOWN, released=False, connected=False).call is Call.SHUTDOWN


def test_only_tasks_with_ingress_ports_or_addresses_are_routed():
    assert machine.is_routed(make_task(ingress=True))
    assert machine.is_routed(make_task(addresses=(NetworkAddress("network-1", "10.0.1.5/24"),)))
    assert not machine.is_routed(make_task(ingress=False))
