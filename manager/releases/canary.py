"""Takes the steps of a canary update, and judges the requests of its new tasks."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from math import ceil, sqrt

from core.clock import SECOND
from core.ids import IdSource
from core.model import Service, Task, TaskState, Trial, UpdateState, UpdateStatus
from core.model.requests import OUTCOME_TEXTS, Regression, RequestOutcome
from core.model.traffic import RouteCounts
from core.settings.canary import MIN_REQUESTS, Canary
from core.settings.service import settings_of
from core.units import format_duration
from manager.orchestrator.update_details import canary_errors, with_message
from manager.routing.requests.request_log import RequestLog
from manager.routing.requests.verdict import judge
from manager.routing.traffic import REPORT_DELAY, ServiceTraffic
from manager.rules.canary_steps import awaited_in_step, has_passed_step
from manager.rules.conditions import RUNS, condition_of
from manager.rules.tasks import counts_as_running, is_live, is_wanted, replicas_of
from manager.state.store import Transaction, View
from manager.transactions.trials import promote, start_new_tasks, undo_trial

_STORE_PERIOD = 3 * SECOND
"""The shortest time (ns) between two writes that change only the counts."""
OPENING_TIME = 60 * SECOND
"""For how long (ns) a canary may refuse connections. Without a health check, a task runs before its port is open."""
_STANDARD_ERRORS = 3
"""How clearly the old tasks must do better where chance could explain a difference."""
_MIN_ABORTS = 5
"""Fewer aborts never cause a rollback, because clients also leave for their own reasons."""


@dataclass(slots=True)
class Observed:
    """The state of a trial that only this leader keeps."""

    stored: Trial
    status: Trial
    """`stored` with the newest counts."""
    sums: ServiceTraffic
    """The sums that the counts include."""
    refusing_since: dict[str, int]
    """Maps the ids of the canaries that refuse connections to the time (ns) at which they began to."""
    stored_at: int

    def add(self, sums: ServiceTraffic, canaries: Sequence[Task], now: int) -> None:
        new, old = sums.canary - self.sums.canary, sums.stable - self.sums.stable
        self.sums = sums
        refusing = (task.id for task in canaries if task.id in sums.refusing)
        self.refusing_since = {task_id: self.refusing_since.get(task_id, now) for task_id in refusing}
        if any(now < task.meta.updated_at + OPENING_TIME for task in canaries):
            new = replace(new, failed_connections=0)
        # Without a share, the requests went to the canaries of an earlier update.
        self.status = _with_counts(self.status, new if self.status.share else RouteCounts(), old)


def advance_canary(
    tx: Transaction, service: Service, seen: Observed, canaries: Sequence[Task], ids: IdSource, limit: int, now: int
) -> None:
    """Take the next step of a canary update in which no new task has failed. Write until `tx.mark` reaches `limit`."""
    settings = settings_of(service.spec).canary
    if settings is None:
        return
    status = seen.status
    over_limit = too_many_errors(status, settings) or too_many_aborts(status, settings)
    if counts := over_limit or _why_broken(seen.sums.logs, status, settings, now):
        undo_trial(tx, service, canary_errors(counts), now)
        return
    running = sum(condition_of(tx, task) in RUNS for task in canaries)
    if running and not seen.refusing_since and has_passed_step(status, settings, now):
        if status.step + 1 < len(settings.steps):
            status = replace(status, step=status.step + 1, step_started_at=0)
        elif not settings.is_manual:
            promote(tx, service, "the canary was promoted", now)
            return
    needed = tasks_for(settings, status.step, replicas_of(service))
    missing = min(needed - len(canaries), limit - tx.mark)
    if missing > 0:
        start_new_tasks(tx, service, _free_slots(tx, service, canaries)[:missing], ids, now)
    is_due = not status.step_started_at and 0 < needed <= running
    if is_due and not _has_earlier_canaries(tx, service, now) and not _is_scaling_down(tx, service):
        status = _started(status, settings.steps[status.step], now)
    message = _message(service, status, settings, now)
    if _store(tx, service, status, message, seen.stored_at, now):
        seen.stored = status
        seen.status = status
        seen.stored_at = now


def tasks_for(settings: Canary, step: int, replicas: int) -> int:
    """Return the number of canaries of a step. A step without requests has the tasks of the next step."""
    share = next((share for share in settings.steps[step:] if share), 100)
    return ceil(replicas * share / 100)


def too_many_errors(status: Trial, settings: Canary) -> str:
    """Return why the counts require a rollback, or an empty string.

    If the old tasks exceed the limit too, for example because a database is down, then either side is worse by chance
    half of the time. So the new tasks must then be clearly worse.
    """
    if status.requests < MIN_REQUESTS:
        return ""
    if 100 * status.errors <= settings.max_errors * status.requests:
        return ""
    old_tasks_fail = 100 * status.old_errors > settings.max_errors * status.old_requests
    if old_tasks_fail and not is_clearly_worse(status.errors, status.requests, status.old_errors, status.old_requests):
        return ""
    counts = (status.errors, status.requests, status.old_errors, status.old_requests)
    return _describe(Regression("", "", RequestOutcome.SERVER_ERROR, *counts), settings)


def too_many_aborts(status: Trial, settings: Canary) -> str:
    """Return why the clients that have left require a rollback, or an empty string. Tasks that hang cause no errors.

    Some clients always leave, and all clients of an endless stream do. So the new tasks must be clearly worse.
    """
    total, old_total = status.requests + status.aborts, status.old_requests + status.old_aborts
    if total < MIN_REQUESTS or status.aborts < _MIN_ABORTS or 100 * status.aborts <= settings.max_errors * total:
        return ""
    if old_total and not is_clearly_worse(status.aborts, total, status.old_aborts, old_total):
        return ""
    counts = (status.aborts, total, status.old_aborts, old_total)
    return _describe(Regression("", "", RequestOutcome.NO_RESPONSE, *counts), settings)


def is_clearly_worse(bad: int, total: int, old_bad: int, old_total: int) -> bool:
    """Return whether the first rate is higher than the second by a two-proportion z-test."""
    both = (bad + old_bad) / (total + old_total)
    return bad / total - old_bad / old_total > _STANDARD_ERRORS * sqrt(both * (1 - both) * (1 / total + 1 / old_total))


def _why_broken(logs: Mapping[str, RequestLog], status: Trial, settings: Canary, now: int) -> str:
    """Return how the new tasks fail where the old ones work, or an empty string. Allow what `max_errors` does."""
    for key, log in logs.items() if status.step_started_at else ():
        requests = log.since(status.step_started_at)
        new = [request for request in requests if request.is_canary]
        if not new:
            continue
        broken = judge(new, log.baseline(now, proved=range(status.step_started_at, now + 1)), now).broken
        if broken and 100 * broken.failed > settings.max_errors * max(MIN_REQUESTS, len(new)):
            return f"{_describe(replace(broken, requests=len(new)), settings)}, on {key}"
    return ""


def _describe(found: Regression, settings: Canary) -> str:
    new = f"{found.failed} of {found.requests} requests to the new tasks"
    old = f"{found.failed_before} of {found.requests_before} to the old tasks"
    if found.outcome is RequestOutcome.NO_RESPONSE:
        new = f"clients gave up on {new}"
        old = f"on {old}"
    else:
        new = f"{new} {OUTCOME_TEXTS[found.outcome]}"
    text = f"{new} ({100 * found.failed / found.requests:.3g}%, max_errors is {settings.max_errors:g}%)"
    return f"{text}, and {old}" if found.requests_before else text


def _started(status: Trial, share: int, now: int) -> Trial:
    """Return the status at the start of a step. If old tasks get no more requests, keep their counts to compare."""
    if share == 100:
        return replace(status, share=share, step_started_at=now, requests=0, errors=0, aborts=0)
    return Trial(status.old_version, status.step, share, now)


def _has_earlier_canaries(view: View, service: Service, now: int) -> bool:
    """Return whether routers may still report requests of stopped canaries, which would count against the new ones."""
    stopped = (task for task in view.tasks_of_service(service.id) if task.is_on_trial and not is_wanted(task))
    return any(counts_as_running(view, task) or now < task.meta.updated_at + REPORT_DELAY for task in stopped)


def _is_scaling_down(view: View, service: Service) -> bool:
    """Return whether slots are about to be removed, perhaps with their canaries."""
    return sum(any(map(is_wanted, tasks)) for tasks in view.slots(service.id).values()) > replicas_of(service)


def _with_counts(status: Trial, new: RouteCounts, old: RouteCounts) -> Trial:
    """Add the counts. A failed connection counts as a failed request, also if another task has then served it."""
    return replace(
        status,
        requests=status.requests + new.requests + new.failed_connections,
        errors=status.errors + new.server_errors + new.failed_connections,
        old_requests=status.old_requests + old.requests + old.failed_connections,
        old_errors=status.old_errors + old.server_errors + old.failed_connections,
        aborts=status.aborts + new.aborts,
        old_aborts=status.old_aborts + old.aborts,
    )


def _free_slots(view: View, service: Service, canaries: Iterable[Task]) -> list[int]:
    """Return the slots without a canary. Those whose old task has ended for good come first."""
    taken = {task.slot for task in canaries}
    found = [
        (any(map(is_live, tasks)), int(slot))
        for slot, tasks in view.slots(service.id).items()
        if slot not in taken and any(task.desired_state < TaskState.REMOVE for task in tasks)
    ]
    return [slot for _, slot in sorted(found)]


def _message(service: Service, status: Trial, settings: Canary, now: int) -> str:
    """Return what the update does or waits for. The text has no counts, so it changes seldom."""
    share = settings.steps[status.step]
    step = f"canary step {status.step + 1} of {len(settings.steps)}"
    if not replicas_of(service):
        return f"{step}: waiting, because the service has 0 replicas"
    if not status.step_started_at:
        return f"{step}: starting new tasks for {share}% of the requests"
    text = f"{step}: new tasks get {share}% of the requests"
    if wait := awaited_in_step(service.spec.name, status, settings, now):
        return f"{text}; waiting for {wait}"
    return f"{text} for {format_duration(settings.interval)}"


def _store(tx: Transaction, service: Service, status: Trial, message: str, stored_at: int, now: int) -> bool:
    """Store the status if it has changed enough. Return whether it was stored.

    Counts must have grown by a tenth, which makes the writes and events of a long step ever rarer.
    """
    stored, update = service.trial, service.update_status or UpdateStatus(UpdateState.UPDATING, now)
    assert stored is not None
    is_same = (status.step, status.step_started_at, message) == (stored.step, stored.step_started_at, update.message)
    has_grown = 10 * (status.requests + status.aborts) > 11 * (stored.requests + stored.aborts)
    if is_same and not (has_grown and now >= stored_at + _STORE_PERIOD):
        return False
    tx.update(replace(service, trial=status, update_status=with_message(update, message)))
    return True
