"""Whether `migrate finish` may end Swarm."""

from typing import Any

import pytest

from pyswarm.client.migration.leftovers import consequences, obstacles, stopping_services
from pyswarm.client.migration.state import State
from pyswarm.client.migration.steps import copy_steps
from pyswarm.client.stopping import stopped
from tests.support.data.migration_states import copy_of, node, running, secret, service, state_of

WEB = service("web")
STOPPED = {**WEB, "Spec": stopped(WEB["Spec"])}
DOWN = node("swarm-w1", "w1", state="down")


def reasons(state: State, *attachments: Any) -> str:
    return "\n".join(obstacles(state, copy_steps(state, {}), attachments))


def notes(state: State) -> str:
    return "\n".join(consequences(state, copy_steps(state, {})))


@pytest.mark.parametrize(
    ("task", "blocks"),
    [
        (running("web"), True),
        (running("web", DesiredState="shutdown"), True),
        (running("web", DesiredState="complete", NodeID="", Status={"State": "pending"}), True),
        (running("web", DesiredState="shutdown", Status={"State": "shutdown"}), False),
        (running("web", DesiredState="shutdown", NodeID="swarm-w1"), False),
    ],
    ids=["running", "stopping", "waiting job", "ended", "on a node that is down"],
)
def test_live_task_keeps_swarm(task, blocks):
    state = state_of({"services": [STOPPED], "tasks": [task], "nodes": [DOWN]}, {"services": [WEB]})
    assert ("service web has tasks in Swarm: run `pyswarm migrate move web`" in reasons(state)) is blocks
    assert bool(reasons(state)) is blocks


def test_container_that_outlives_its_task_keeps_swarm():
    containers = [{"TaskID": "t1", "Service": "db", "State": "running"}]
    assert "service db has a container" in next(stopping_services(state_of(), containers))
    assert not any(stopping_services(state_of({"tasks": [running("db", ID="t1")]}), containers))


def test_interrupted_move_keeps_swarm():
    assert "stopped in both" in reasons(state_of({"services": [STOPPED]}, {"services": [STOPPED]}))


def test_secret_without_a_copy_keeps_swarm():
    assert "secret key has no current copy" in reasons(state_of({"secrets": [secret("key", "s1")]}))


def test_container_in_a_network_keeps_swarm():
    attachment = running("", Spec={"NetworkAttachmentSpec": {"ContainerID": "abc"}})
    assert "container abc on m1 uses a network of Swarm" in reasons(state_of(), attachment)


def test_node_that_cannot_be_told_to_leave_keeps_swarm_unless_it_is_down():
    ready = {"nodes": [node("swarm-w1", "w1")]}
    assert "node w1 is not a ready node" in reasons(state_of(ready))
    assert "node w1 is not a ready node" in reasons(state_of(ready, {"nodes": [node("own-w1", "w1", state="down")]}))
    assert reasons(state_of(ready, {"nodes": [node("own-w1", "w1")]})) == ""
    assert reasons(state_of({"nodes": [DOWN]})) == ""
    assert "node w1 is down" in notes(state_of({"nodes": [DOWN]}))


def test_copied_service_without_tasks_is_named():
    swarm = {"services": [WEB]}
    state = state_of(swarm, {"services": [copy_of(state_of(swarm), "web")]})
    assert reasons(state) == ""
    assert "service web has no task in Swarm, and stays stopped" in notes(state)
