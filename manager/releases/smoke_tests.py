"""Judges the smoke tests of a release, and then gives the clients to the tasks that have waited for them.

A test is a one-shot service that waits for the other services' first new tasks. These have `Task.is_untested`, which
holds up each method where it would first move a client (`manager/rules/smoke_tests.py`). The release stores each
test's result, so a new leader continues. The test's node enforces its timeout, and reports its output.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from core.clock import SECOND
from core.model import Release, ReleaseCause, ReleasedService, Service, Task, TaskState
from core.settings.releases import ACTIVE, Cause, Progress, SmokeState, State
from core.settings.stops import StopReason
from manager.diagnosis.remedies import is_fault_of_the_host, reason_of
from manager.orchestrator.retries import is_excused
from manager.releases.standing import READY, Standing
from manager.routing.holds import is_held, planned_hold
from manager.rules.conditions import MAY_SERVE, Condition, condition_of
from manager.rules.release_contents import index_of
from manager.rules.releases import has_mark, unpacked
from manager.rules.sidecars import is_sidecar, members_of
from manager.rules.smoke_tests import as_tested, is_testable, pending_tests, untested_tasks, with_test_marks
from manager.rules.tasks import ended_by_itself, host_of, is_dirty, is_wanted, newest, service_for, was_placed
from manager.rules.waits import may_still_run
from manager.state.store import Event, EventKind, Transaction, View
from manager.stops.gate import stop

_HOLD_MARGIN = 5 * SECOND
"""An untested task gets the waiting requests this long (ns) before the routers would respond to them with 503."""
_MAX_WRITES = 200


class SmokeTestMarks:
    """Implements `manager.state.controller_runner.Controller`. It marks new tasks, and so precedes the allocator."""

    def start(self, tx: Transaction, now: int) -> int | None:
        _mark(tx, [task.id for task in tx.tasks() if task.status.state is TaskState.NEW])
        return None

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        _mark(tx, [item.id for kind, item, _ in events if kind is EventKind.CREATE and isinstance(item, Task)])
        return None


def _mark(tx: Transaction, task_ids: Sequence[str]) -> None:
    for task in filter(None, map(tx.task, task_ids)):
        if (marked := with_test_marks(tx, task)) is not task:
            tx.update(marked)


def judge_tests(tx: Transaction, release: Release) -> ReleaseCause | None:
    """Record the result of a test that has ended, or let it run again. Return the cause if it fails the release."""
    for member in pending_tests(release):
        service = tx.service_by_name(member.name)
        run = _ended_run(tx, service) if service is not None and has_mark(release, service) else None
        if service is None or run is None:
            continue
        fault = _fault_in(tx, release, run)
        if not fault and run.status.state is TaskState.COMPLETE:
            _record(tx, release, member, SmokeState.PASSED)
        elif fault and member.smoke_test == SmokeState.DUE:
            stop(tx, run, StopReason.RELEASE_ENDED)
            tx.change(service, release=None, halted=True)  # without the mark, it waits for its turn again
            _record(tx, release, member, SmokeState.REPEATED)
        else:
            reason = f"{fault}, after a fault in its first run too" if fault else reason_of(run)
            message = f"the smoke test failed on {host_of(tx, run)}: {reason}"
            return ReleaseCause(Cause.SMOKE_TEST_FAILED, message, member.name, run.id, output=run.status.output)
        break
    return None


def _ended_run(view: View, test: Service) -> Task | None:
    """Return the test's task once nothing more will come of it. One that never started may get another node."""
    run = newest(task for task in view.tasks_of_service(test.id) if not is_dirty(view, task, test))
    if run is None or may_still_run(view, run) or is_excused(view, test, run):
        return None
    return run if was_placed(run) else None


def _fault_in(view: View, release: Release, run: Task) -> str:
    """Return why the result of an ended run says nothing about the new version; empty if it counts."""
    has_failed = run.status.state is not TaskState.COMPLETE
    if not ended_by_itself(run) or is_fault_of_the_host(run) or (has_failed and run.status.shortage):
        return "its node was lost, restarted or under pressure"
    working = (Condition.SERVING,) if has_failed else MAY_SERVE
    for member in release.services:
        service = view.service_by_name(member.name) if member.awaits_tests else None
        tasks = view.tasks_of_service(service.id) if service else ()
        untested = [task for task in tasks if task.is_untested and is_wanted(task) and task.release_id == release.id]
        tested = (task for task in untested if task.meta.created_at <= run.meta.created_at)
        # Without a new task, the service's name has led to the old ones.
        if untested and not any(condition_of(view, as_tested(task)) in working for task in tested):
            return f"{member.name} lost its new tasks"
    return ""


def _record(tx: Transaction, release: Release, test: ReleasedService, state: SmokeState) -> None:
    members = (replace(test, smoke_test=state) if item.name == test.name else item for item in release.services)
    tx.change(release, services=tuple(members))


def admit_tasks(tx: Transaction, release: Release, standings: Mapping[str, Standing], now: int) -> bool:
    """Let the untested tasks serve that need not wait any longer. Return whether a task has changed.

    `release` is the newest one of its stack. If it has ended, `standings` may be empty.
    """
    mark = tx.mark
    for member in release.services:
        service = tx.service_by_name(member.name)
        if service is None or is_sidecar(service):
            continue
        for task in untested_tasks(tx, service):
            changed = _next_state(tx, release, service, task, standings, now)
            if changed != task and tx.mark < mark + _MAX_WRITES:
                tx.update(changed)
    return tx.mark > mark


def _next_state(
    view: View, release: Release, service: Service, task: Task, standings: Mapping[str, Standing], now: int
) -> Task:
    is_replaced = is_dirty(view, task, service_for(service, task))
    if release.state not in ACTIVE:  # a revert that has failed for lack of room may still replace the task
        return task if is_replaced and _is_served(view, service) else as_tested(task)
    members = index_of(release).by_name
    group = [members[item.spec.name] for item in members_of(view, service) if item.spec.name in standings]
    awaits_its_turn = any(standings[member.name].progress is Progress.WAITING for member in group)
    is_outdated = awaits_its_turn or is_replaced
    if release.state == State.REVERTING:
        return task if is_outdated else as_tested(task)
    is_down = _is_down(view, release, service)
    if not is_outdated:
        task = replace(task, release_id=release.id)  # a superseded release may have started it
        has_passed = not (members[service.spec.name].awaits_tests and pending_tests(release))
        # The clients move in the order in which the tasks would have started without a test.
        is_next = all(standings[name].progress in READY for member in group for name in member.awaits)
        if has_passed and (is_next or is_down):
            return as_tested(task)
    if not is_down:
        return task
    hold = planned_hold(view, service.spec).duration if is_held(view, service) else 0
    task = replace(task, withheld_until=task.withheld_until or now + hold - _HOLD_MARGIN)
    return as_tested(task) if now >= task.withheld_until and is_testable(view, task) else task


def _is_down(view: View, release: Release, service: Service) -> bool:
    """Return whether the service had clients before the release, and has no task for them now."""
    is_added = service.spec.name not in unpacked(release.specs).earlier and has_mark(release, service)
    return not is_added and not _is_served(view, service)


def _is_served(view: View, service: Service) -> bool:
    return any(condition_of(view, task) in MAY_SERVE for task in view.tasks_of_service(service.id))
