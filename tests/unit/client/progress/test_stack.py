"""The conditions under which `stack deploy` reports a service as converged or failed."""

from typing import Any

import pytest

from pyswarm.client.progress.report import MAX_IDLE_POLLS
from pyswarm.client.progress.stack import ServiceProgress
from tests.support.data.statuses import managers_status

NODES = [{"ID": "n1", "Status": {"State": "ready"}}]


def service(**fields: Any) -> dict[str, Any]:
    spec = {"Name": "web", "Mode": {"Replicated": {"Replicas": 1}}, "UpdateConfig": {"Monitor": 1}}
    return {"ID": "s1", "Spec": spec, **fields}


def task(state: str, desired: str = "running", error: str = "") -> dict[str, Any]:
    status = {"State": state, "Err": error}
    return {
        "ServiceID": "s1",
        "Slot": 1,
        "DesiredState": desired,
        "CreatedAt": "2026-11-21T07:06:20Z",
        "Status": status,
    }


def last_line(progress: ServiceProgress, found: dict[str, Any], tasks: list[dict[str, Any]], polls: int = 2) -> str:
    """Report the same state in several polls, and return the last text."""
    for now in range(polls):
        text = progress.line(found, managers_status(found, tasks, NODES), now).text
    return text


def test_service_is_done_when_its_tasks_are_stable():
    progress = ServiceProgress("web")
    assert last_line(progress, service(), [task("starting")]) == "0 out of 1 tasks"
    assert not progress.is_up
    assert last_line(progress, service(), [task("running")]) == "converged"
    assert (progress.done, progress.error) == (True, "")


@pytest.mark.parametrize(
    ("check", "text"),
    [
        ({"Test": ["CMD", "true"]}, "0 out of 1 tasks, waiting for the health check"),
        ({"Test": ["NONE"]}, "0 out of 1 tasks"),
    ],
)
def test_line_names_the_health_check_for_which_a_started_task_waits(check: dict[str, Any], text: str):
    found = service()
    found["Spec"]["TaskTemplate"] = {"ContainerSpec": {"Healthcheck": check}}
    assert last_line(ServiceProgress("web"), found, [task("starting")]) == text
    assert last_line(ServiceProgress("web"), found, [task("preparing")]) == "0 out of 1 tasks"


def test_line_names_a_failure_instead_of_the_health_check():
    found = service()
    found["Spec"]["TaskTemplate"] = {"ContainerSpec": {"Healthcheck": {"Test": ["CMD", "true"]}}}
    tasks = [task("failed", "shutdown", "starting container failed"), task("starting")]
    assert last_line(ServiceProgress("web"), found, tasks) == "0 out of 1 tasks: starting container failed"


def test_update_fails_if_the_managers_roll_it_back():
    progress = ServiceProgress("web", service(UpdateStatus={"State": "completed", "StartedAt": "1"}))
    message = "update rolled back due to failure or early termination of task x: exit (1)"
    status = {"State": "rollback_started", "StartedAt": "2", "Message": message}
    assert last_line(progress, service(UpdateStatus=status), [task("running")]).startswith("rolling back update")
    ended = {"State": "rollback_completed", "StartedAt": "2", "Message": "rollback completed"}
    assert last_line(progress, service(UpdateStatus=ended), [task("running")]) == "failed"
    assert progress.error == message

    for progress in (ServiceProgress("web", service(UpdateStatus=ended)), ServiceProgress("web", is_rollback=True)):
        assert last_line(progress, service(UpdateStatus=ended), [task("running")]) == "converged"


@pytest.mark.parametrize(
    ("fields", "state"),
    [
        ({"Blocked": "waits for service db to start: db has 0 replicas"}, "new"),
        ({"Error": "port 80 is in use"}, "running"),
    ],
)
def test_service_fails_if_it_stays_blocked_or_keeps_its_error(fields: dict[str, str], state: str):
    progress, (reason,) = ServiceProgress("web"), fields.values()
    assert last_line(progress, service(**fields), [task(state)]) == reason
    assert (progress.done, progress.error) == (False, "")
    assert last_line(progress, service(**fields), [task(state)], MAX_IDLE_POLLS + 2) == "failed"
    assert progress.error == reason


def test_error_from_before_the_change_is_no_failure():
    found = service(Error="port 80 is in use")
    assert last_line(ServiceProgress("web", found), found, [task("running")], 99) == "converged"


def test_service_fails_if_its_tasks_are_not_restarted():
    progress = ServiceProgress("web")
    failed = [task("failed", "shutdown", "task: non-zero exit (1)")]
    assert last_line(progress, service(), failed) == "0 out of 1 tasks: task: non-zero exit (1)"
    never = service()
    never["Spec"]["TaskTemplate"] = {"RestartPolicy": {"Condition": "none"}}
    assert last_line(progress, never, failed) == "failed"
    assert progress.error == (
        "1 of 1 task ended and will not be restarted, because of the restart policy. Result: task: non-zero exit (1)"
    )


def one_shot() -> dict[str, Any]:
    found = service()
    found["Spec"]["TaskTemplate"] = {"RestartPolicy": {"Condition": "on-failure"}}
    return found


def test_one_shot_is_done_only_when_it_has_completed():
    progress = ServiceProgress("web", is_one_shot=True)
    assert last_line(progress, one_shot(), [task("running")], 99) == "1 out of 1 tasks, waiting for it to complete"
    assert not progress.done
    last_line(progress, one_shot(), [task("complete", "shutdown")])
    assert (progress.done, progress.error) == (True, "")


def test_one_shot_fails_at_its_third_failure():
    progress, failed = ServiceProgress("web", is_one_shot=True), task("failed", "shutdown", "exit (1)")
    last_line(progress, one_shot(), [failed, failed, task("ready", "ready")])
    assert not progress.error
    last_line(progress, one_shot(), [failed, failed, failed, task("ready", "ready")])
    assert progress.error == "failed 3 times: exit (1)"
