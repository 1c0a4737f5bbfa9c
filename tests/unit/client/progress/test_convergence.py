import itertools

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyswarm.cli.output.progress import Bars, PlainLines
from pyswarm.client.progress.convergence import Convergence
from pyswarm.client.progress.report import STATES, Line, Report
from tests.support.data.statuses import managers_status

NODES = [{"ID": "n1", "Status": {"State": "ready"}}, {"ID": "n2", "Status": {"State": "ready"}}]
DOWN = [NODES[0], {"ID": "n2", "Status": {"State": "down"}}]
DRAINED = [NODES[0], {**NODES[1], "Spec": {"Availability": "drain"}}]
_number = itertools.count()


def service(replicas: int | None = 2, state: str = "", message: str = "", monitor: int = 0) -> dict:
    mode = {"Global": {}} if replicas is None else {"Replicated": {"Replicas": replicas}}
    update = {"UpdateStatus": {"State": state, "Message": message}} if state else {}
    config = {"UpdateConfig": {"Monitor": monitor}} if monitor else {}
    return {"ID": "s1", "Spec": {"Name": "web", "Mode": mode, **config}, **update}


def task(slot: int, state: str, desired: str = "running", error: str = "", node: str = "n1") -> dict:
    return {
        "Slot": slot,
        "NodeID": node,
        "DesiredState": desired,
        "CreatedAt": f"2026-11-21T07:06:20.{next(_number):09}Z",
        "Status": {"State": state, "Err": error},
    }


class Wait:
    """A Convergence that gets the managers' status of the tasks."""

    def __init__(self, before: dict | None = None) -> None:
        self._convergence = Convergence("web", before)

    def report(self, found: dict, tasks: list[dict], nodes: list[dict], now: float) -> Report:
        return self._convergence.report(found, managers_status(found, tasks, nodes), now)


def texts(report: Report) -> list[str]:
    return [f"{line.label}: {line.text.strip()}" for line in report.lines]


def test_service_converges_after_the_monitoring_period():
    convergence = Wait()
    report = convergence.report(service(), [task(1, "running"), task(2, "starting")], NODES, 0)
    assert texts(report) == ["overall progress: 1 out of 2 tasks", "1/2: running", "2/2: starting"]
    running = [task(1, "running"), task(2, "running")]
    assert texts(convergence.report(service(), running, NODES, 10))[-1] == (
        "verify: Waiting 5 seconds to verify that tasks are stable..."
    )
    assert not convergence.report(service(), running, NODES, 14.9).done
    report = convergence.report(service(), running, NODES, 15)
    assert report.done
    assert texts(report)[-1] == "verify: Service web converged"


def test_remaining_seconds_are_counted_down_only_on_a_terminal():
    convergence, display, running = Wait(), PlainLines(), [task(1, "running")]
    reports = [convergence.report(service(1), running, NODES, poll / 5) for poll in range(26)]
    assert [texts(report)[-1].split()[2] for report in reports[:25:5]] == ["5", "4", "3", "2", "1"]
    written = [display.text_of(report.lines) for report in reports]
    assert "".join(written).splitlines() == [
        "overall progress: 1 out of 1 tasks",
        "verify: Waiting 5 seconds to verify that tasks are stable...",
        "verify: Service web converged",
    ]


def test_completed_task_counts_as_running_unless_it_is_restarted():
    ended = [task(1, "complete", "shutdown")]
    for condition, done in {"any": False, "on-failure": True, "none": True}.items():
        once = service(1, monitor=1)
        once["Spec"]["TaskTemplate"] = {"RestartPolicy": {"Condition": condition}}
        convergence = Wait()
        convergence.report(once, ended, NODES, 0)
        assert convergence.report(once, ended, NODES, 1).done is done


def test_monitoring_period_comes_from_the_update_config():
    convergence = Wait()
    running = [task(1, "running")]
    assert not convergence.report(service(1, monitor=10**9), running, NODES, 0).done
    assert convergence.report(service(1, monitor=10**9), running, NODES, 1).done


def test_task_failure_restarts_the_monitoring_period():
    convergence = Wait()
    convergence.report(service(1), [task(1, "running")], NODES, 0)
    failing = [task(1, "failed", "shutdown", "task: non-zero exit (1)"), task(1, "ready", "ready")]
    report = convergence.report(service(1), failing, NODES, 4)
    assert texts(report) == [
        "overall progress: 0 out of 1 tasks",
        "1/1: task: non-zero exit (1)",
        "verify: Detected task failure",
    ]
    assert not convergence.report(service(1), [task(1, "running")], NODES, 5).done
    assert not convergence.report(service(1), [task(1, "running")], NODES, 9).done
    assert convergence.report(service(1), [task(1, "running")], NODES, 10).done


def test_job_is_recommended_if_the_command_exits_with_0():
    convergence = Wait()
    convergence.report(service(1), [task(1, "running")], NODES, 0)
    ended = [task(1, "complete", "shutdown"), task(1, "ready", "ready")]
    assert texts(convergence.report(service(1), ended, NODES, 4))[1:] == [
        "1/1: the command exited with 0; to run it as a job, use --mode replicated-job",
        "verify: Detected task failure",
    ]


def test_many_failed_tasks_show_only_one_error():
    tasks = [task(slot, "failed", "shutdown", "task: non-zero exit (1)") for slot in range(1, 31)]
    report = Wait().report(service(30), tasks, NODES, 0)
    assert texts(report) == ["overall progress: 0 out of 30 tasks", "1/30: task: non-zero exit (1)"]


def test_task_error_is_shown_until_the_replacement_runs():
    convergence = Wait()
    failed = task(1, "failed", "shutdown", "exit\n(1) " + "x" * 80)
    report = convergence.report(service(1), [failed, task(1, "preparing")], NODES, 0)
    assert report.lines[1].text.startswith("exit (1) x")
    assert len(report.lines[1].text) == 75
    report = convergence.report(service(1), [failed, task(1, "running")], NODES, 0)
    assert texts(report)[1] == "1/1: running"


def test_pending_task_shows_its_reason():
    report = Wait().report(service(1), [task(1, "pending", error="no suitable node")], NODES, 0)
    assert texts(report) == ["overall progress: 0 out of 1 tasks", "1/1: no suitable node"]


def test_paused_update_is_an_error_even_if_all_tasks_run():
    running = [task(1, "running")]
    report = Wait().report(service(1, "paused", "update paused due to failure"), running, NODES, 0)
    assert (report.done, report.error) == (False, "service update paused: update paused due to failure")
    report = Wait().report(service(1, "rollback_paused", "why"), running, NODES, 0)
    assert report.error == "service rollback paused: why"


def test_service_does_not_converge_during_an_update():
    convergence = Wait()
    running = [task(1, "running")]
    for now in (0, 100):
        assert not convergence.report(service(1, "updating"), running, NODES, now).done
    assert convergence.report(service(1, "completed"), running, NODES, 101).done


def test_rollback_is_shown():
    convergence = Wait()
    report = convergence.report(service(1, "rollback_started", "manually requested rollback"), [], NODES, 0)
    assert texts(report) == [
        "rollback: manually requested rollback",
        "overall progress: rolling back update: 0 out of 1 tasks",
    ]
    ended = service(1, "rollback_completed", "rollback completed")
    convergence.report(ended, [task(1, "running")], NODES, 1)
    assert texts(convergence.report(ended, [task(1, "running")], NODES, 6))[-2:] == [
        "verify: Service web converged",
        "rollback: rollback completed",
    ]


def test_stopping_tasks_and_tasks_on_down_nodes_do_not_count():
    convergence = Wait()
    report = convergence.report(service(1), [task(1, "running"), task(2, "running", "shutdown")], NODES, 0)
    assert texts(report)[0] == "overall progress: 1 out of 1 tasks"
    report = convergence.report(service(1), [task(1, "running", node="n2")], DOWN, 0)
    assert texts(report)[0] == "overall progress: 0 out of 1 tasks"
    report = convergence.report(service(1), [task(1, "running"), task(2, "running")], NODES, 0)
    assert texts(report)[0] == "overall progress: 2 out of 1 tasks"


def test_global_service_converges_on_the_nodes_that_are_up():
    convergence = Wait()
    assert texts(convergence.report(service(None), [], NODES, 0)) == ["overall progress: waiting for new tasks"]
    assert not convergence.report(service(None), [], NODES, 100).done
    tasks = [task(0, "running", node="n1"), task(0, "starting", node="n2")]
    assert texts(convergence.report(service(None), tasks, NODES, 0)) == [
        "overall progress: 1 out of 2 tasks",
        "n1: running",
        "n2: starting",
    ]
    convergence.report(service(None), tasks, DOWN, 1)
    assert convergence.report(service(None), tasks, DOWN, 6).done


@pytest.mark.parametrize(
    ("last_state", "nodes", "done"),
    [("shutdown", NODES, True), ("failed", NODES, False), ("failed", DRAINED, True)],
)
def test_global_service_converges_without_drained_nodes_and_nodes_that_no_longer_suit_it(last_state, nodes, done):
    convergence = Wait()
    error = "task: non-zero exit (1)"
    last = task(0, last_state, "shutdown", error if last_state == "failed" else "", node="n2")
    last["CreatedAt"] = "2026-11-21T07:06:21Z"
    tasks = [task(0, "running"), task(0, "failed", "shutdown", error, node="n2"), last]
    convergence.report(service(None), tasks, nodes, 0)
    assert convergence.report(service(None), tasks, nodes, 5).done is done


def test_slots_are_numbered_consecutively_and_hidden_if_there_are_many():
    report = Wait().report(service(2), [task(10, "ready"), task(9, "running")], NODES, 0)
    assert texts(report)[1:] == ["1/2: running", "2/2: ready"]
    many = [task(slot, "running") for slot in range(1, 22)]
    assert len(Wait().report(service(30), many, NODES, 0).lines) == 1


def test_service_without_replicas_converges():
    convergence = Wait()
    assert texts(convergence.report(service(0), [], NODES, 0))[0] == "overall progress: 0 out of 0 tasks"
    assert convergence.report(service(0), [], NODES, 5).done


random_tasks = st.lists(
    st.builds(
        task,
        st.integers(1, 3),
        st.sampled_from([*(state for state in STATES if state != "allocated"), "failed", "shutdown", "orphaned"]),
        st.sampled_from(["ready", "running", "shutdown", "remove"]),
        st.sampled_from(["", "boom"]),
    )
)


@given(st.lists(random_tasks, min_size=1), st.integers(0, 3), st.sampled_from(["", "updating", "completed"]))
def test_converged_service_runs_the_desired_number_of_tasks(polls, replicas, state):
    convergence = Wait()
    for now, tasks in enumerate(polls):
        report = convergence.report(service(replicas, state), tasks, NODES, now * 3.0)
        if report.done:
            slots = {each["Slot"] for each in tasks if each["Status"]["State"] == "running"}
            assert len(slots) >= replicas
            assert state != "updating"
            assert now > 0


def test_plain_lines_are_written_only_when_they_change():
    display = PlainLines()
    first = [Line("overall progress", "0 out of 1 tasks"), Line("1/1", "ready", 7)]
    assert display.text_of(first) == "overall progress: 0 out of 1 tasks\n"
    assert display.text_of(first) == ""
    assert display.text_of([first[0], Line("1/1", "boom")]) == "1/1: boom\n"


def test_bars_are_redrawn_in_place_and_fit_the_terminal():
    display = Bars(width=80)
    first = display.text_of([Line("overall progress", "0 out of 1 tasks"), Line("1/1", "running  ", 9)])
    assert first.splitlines() == ["\x1b[Joverall progress: 0 out of 1 tasks", f"1/1: running   [{'=' * 50}>]"]
    second = display.text_of([Line("overall progress", "1 out of 1 tasks")])
    assert second == "\x1b[2A\x1b[Joverall progress: 1 out of 1 tasks\n"
    assert display.text_of([Line("overall progress", "1 out of 1 tasks")]) == ""
    assert Bars(width=30).text_of([Line("1/1", "new      ", 1)]) == "\x1b[J1/1: new      \n"
    assert len(Bars(width=20).text_of([Line("1/1", "x" * 75)])) == len("\x1b[J") + 19 + 1


def test_change_after_an_earlier_rollback_is_not_called_a_rollback():
    rolled_back, running = service(1, "rollback_completed"), [task(1, "running")]
    convergence = Wait(before=rolled_back)
    convergence.report(rolled_back, running, NODES, 0)
    assert texts(convergence.report(rolled_back, running, NODES, 5)) == [
        "overall progress: 1 out of 1 tasks",
        "1/1: running",
        "verify: Service web converged",
    ]


def test_rollback_does_not_show_an_error_from_before_the_update():
    tasks = [task(1, "failed", "shutdown", "its host lost power"), task(1, "shutdown", "shutdown"), task(1, "starting")]
    assert texts(Wait().report(service(1, "rollback_started"), tasks, NODES, 0))[-1] == "1/1: starting"
