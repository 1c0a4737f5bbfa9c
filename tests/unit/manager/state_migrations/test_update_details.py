"""The migration that gives updates their details. The messages here are those of 0.5.0 and earlier versions."""

from dataclasses import replace

import pytest

from core.model import Service, ServiceSpec, Task, TaskState, TaskStatus, UpdateState, UpdateStatus
from manager.orchestrator.update_details import failure_of, requested_rollback
from manager.orchestrator.update_status import failure_message
from manager.state.store import Event, EventKind
from manager.state_migrations.history import migrated_changes
from manager.state_migrations.updates import add_update_details
from manager.streams.watch import Changes
from pyswarm.daemon.api.history.service_changes import Step, steps
from tests.support.memory.migrating import migrate, stored, written_by

ERROR = "task: non-zero exit (1)"
PAUSED = "update paused due to failure or early termination of task t1"


def service(message: str, state: UpdateState = UpdateState.PAUSED) -> Service:
    return Service("s", spec=ServiceSpec("web"), spec_version=3, update_status=UpdateStatus(state, message=message))


@pytest.mark.parametrize(
    ("message", "failure"),
    [
        (PAUSED, ("t1", "")),
        (
            f"update rolled back due to failure or early termination of task t1: {ERROR}: task t2 waits: no",
            ("t1", ERROR),
        ),
        (
            "update paused because task t1 has found no node for 10m0s: full",
            ("t1", "it has found no node for 10m0s: full"),
        ),
        ("rollback completed: because of the canary's errors: 7 of 100 failed", ("", "7 of 100 failed")),
        ("manually requested rollback: task t2 waits: because task t3 holds it", ("", "")),
    ],
)
def test_task_and_cause_are_read_from_the_message(message: str, failure: tuple[str, str]) -> None:
    store = stored(service(message))
    before = store.service("s")
    after = migrate(store).service("s")
    assert failure_of(after.update_status) == failure
    assert replace(after, update_status=replace(after.update_status, details=None)) == before


def test_requested_rollback_is_recognized() -> None:
    status = requested_rollback(0)
    store = migrate(stored(service(status.message, status.state)))
    assert store.service("s").update_status == status


def test_cause_comes_from_the_task_if_the_message_has_none() -> None:
    failed = Task("t1", service_id="s", status=TaskStatus(1, TaskState.FAILED, err=ERROR))
    after = migrate(stored(service(PAUSED), failed)).service("s")
    assert failure_of(after.update_status) == ("t1", ERROR)
    assert (after.update_status.message, failure_message(after)) == (PAUSED, f"{PAUSED}: {ERROR}")


@pytest.mark.parametrize("status", [None, UpdateStatus(UpdateState.UPDATING), requested_rollback(0)])
def test_other_services_are_not_written(status: UpdateStatus | None) -> None:
    assert written_by(add_update_details, stored(Service("s", update_status=status))) == []


def test_history_shows_the_reason_of_an_earlier_rollback() -> None:
    reason = "update rolled back because task t1 has found no node"
    old = Service("s", spec=ServiceSpec("web", replicas=2))
    new = replace(
        service(f"rollback completed: {reason}", UpdateState.ROLLBACK_COMPLETED), spec=ServiceSpec("web", replicas=1)
    )
    (event,) = migrated_changes(Changes(1, 1, (Event(EventKind.UPDATE, new, old),))).events
    assert list(steps(event.old, event.object, {})) == [Step("rolled back", f"{reason}: Replicas: 2 -> 1")]
