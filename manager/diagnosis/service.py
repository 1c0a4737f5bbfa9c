"""Collects the findings about a service."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from core.model import Service, ServiceMode, Task, UpdateState, UpdateStatus
from core.settings.labels import NO_NODE, STACK, STOPPED
from core.settings.releases import Revert
from core.settings.routes import ROUTER_NAME, is_router
from core.settings.service import settings_of
from core.words import pluralize
from manager.diagnosis import quorum, sidecars
from manager.diagnosis.failures import failures, not_restarted
from manager.diagnosis.hidden_files import of_hidden_files
from manager.diagnosis.kills import of_kills, of_memory_kills
from manager.diagnosis.moves import moves, stuck_successors
from manager.diagnosis.nodes import on_nodes
from manager.diagnosis.placement import is_on_down_node, is_waiting, lost_nodes, main_reason, unplaced
from manager.diagnosis.releases import since_release, suspected_release
from manager.diagnosis.tasks import assigned
from manager.diagnosis.versions import of_held_up_change
from manager.finding import (
    ROLLBACK_WARNING,
    START_TIME,
    Code,
    Finding,
    Remedy,
    Severity,
    about,
    subject_of,
    whole_seconds,
)
from manager.images.findings import missing_copies
from manager.networks import ambiguous_names
from manager.orchestrator.start_conditions import has_completed
from manager.orchestrator.update_details import REQUESTED_ROLLBACK, failure_of
from manager.orchestrator.update_status import HALTED, ROLLING, author_of_revert, state_of
from manager.rules.canary_steps import awaited
from manager.rules.handover import active_rivals_of, common_addresses
from manager.rules.releases import active_release, has_mark
from manager.rules.sidecars import is_sidecar
from manager.rules.stopped import is_stopped, start_command
from manager.rules.tasks import counts_as_running, host_of, is_dirty, is_live, replicas_of, service_for, without_trial
from manager.rules.waits import lost_migration, unknown_end
from manager.state.store import View
from manager.storage.migrations import of_replaced_data
from manager.storage.volumes import findings
from manager.teams import policy
from manager.workloads.cron_findings import of_cron_job

_ABOUT_THE_SPEC = (Code.FAILURES, Code.NOT_RESTARTED, Code.UPDATE, Code.ROLLED_BACK, Code.KILLED, Code.OUT_OF_MEMORY)
"""The usual remedies for these kinds change the service, which users cannot do with the router."""
_OF_ROUTER = f"read `pyswarm service logs {ROUTER_NAME}`; `pyswarm router update` changes its image or restarts it"


def of_service(view: View, service: Service, now: int) -> list[Finding]:
    """Return the findings about the service, the most severe first."""
    if is_stopped(view, service):
        return about(subject_of(service), [_stopped(service)])
    live = [task for task in view.tasks_of_service(service.id) if is_live(task)]
    if not live and (stopped := _stopped_by_migration(service)):
        return about(subject_of(service), [stopped])
    if not live and service.release is not None and settings_of(service.spec).smoke_test:  # its release has the result
        result = "passed" if has_completed(view, service) else "did not pass"
        message = f"the smoke test {service.spec.name} {result} in release {service.release.number}"
        return about(subject_of(service), [Finding(Code.NOT_RESTARTED, Severity.NOTE, message)])
    missing = [task for task in live if quorum.is_missing(view, service, task, now)]
    stuck = {other.id for task in live for other in stuck_successors(view, service, task)}  # `moves` reports these
    live = [task for task in live if task not in missing and task.id not in stuck]
    stable = sidecars.in_run_of_main(view, without_trial(service))
    if service.halted:
        ended = _halted(view, service)
    elif is_sidecar(service):
        ended = sidecars.of_sidecar(view, stable, now)
    else:
        ended = not_restarted(view, stable, now)
    up_to_date = [task for task in live if not is_dirty(view, task, service_for(service, task))]
    found = [
        *of_held_up_change(view, service, live, has_old_tasks=len(up_to_date) < len(live)),
        *_update(view, service, now),
        *quorum.of_members(view, service, missing),
        *of_cron_job(view, service, now),
        *unplaced(view, service, live, now),
        *lost_nodes(view, service, live),
        *moves(view, service, live, now),
        *missing_copies(view, service, live),
        *_failing_dependencies(view, service, now),
        *_failures(view, stable, live, now),
        *_passive(view, service),
        *ended,
        *sidecars.of_main(view, service, now),
        *assigned(view, up_to_date, now),
        *on_nodes(view, service, live),
        *_ambiguous_names(view, service),
        *findings.of_tasks(view, service, live, now, shown=main_reason(filter(is_waiting, live))),
        *findings.splits(view, service, live),
        *findings.replacements(view, service),
        *findings.transfers(view, service),
        *of_replaced_data(view, service),
        *policy.findings_of(view, service),
    ]
    if not is_sidecar(service):
        found += _replicas(view, service, live, found)
    found += of_kills(view, service, now)
    found += of_memory_kills(view, service, now)
    found += of_hidden_files(service, up_to_date)
    if any(item.severity is Severity.ERROR for item in found):
        # The next task of a crash loop is always about to start, or has just started.
        found = [item for item in found if item.severity is not Severity.PROGRESS and item.code is not Code.RUNNING]
    if is_router(service.spec.task):
        found = [_with_remedy_for_router(item) for item in found]
    return about(subject_of(service), found)


def _failures(view: View, service: Service, live: Sequence[Task], now: int) -> Iterator[Finding]:
    """Yield the findings about failed tasks. Name the release that has changed the service just before."""
    starts = [task.failures.since for task in live if task.failures]
    release = suspected_release(view, service, min(starts)) if starts else None
    for finding in failures(view, service, now):
        if release is not None and has_mark(release, service) and finding.is_problem:
            finding = since_release(finding, release)
        yield finding


def _passive(view: View, service: Service) -> Iterator[Finding]:
    for rival in active_rivals_of(view, service):
        addresses = ", ".join(common_addresses(service.spec, rival.spec))
        message = f"{rival.spec.name} has {addresses} too, and gets the clients"
        if active_release(view, service.spec.labels[STACK]) is not None:
            yield Finding(Code.UPDATE, Severity.NOTE, message)
        else:
            yield Finding(Code.UPDATE, Severity.WARNING, message, "deploy with --prune, or remove one of the services")


def _ambiguous_names(view: View, service: Service) -> Iterator[Finding]:
    for text in ambiguous_names.of_service(view, service):
        yield Finding(Code.NAME, Severity.WARNING, text)


def _with_remedy_for_router(finding: Finding) -> Finding:
    if finding.code in _ABOUT_THE_SPEC:
        return replace(finding, remedy=_OF_ROUTER, command="")
    return finding


def _halted(view: View, service: Service) -> Iterator[Finding]:
    tasks = list(view.tasks_of_service(service.id))
    if not tasks:  # as after a restore of the cluster
        message = f"{service.spec.name} does not run after the restore: it had finished, or its release was undone"
        yield Finding(Code.NOT_RESTARTED, Severity.NOTE, message, "the next deployment runs it")
    elif lost := lost_migration(view, service):
        advice = "check whether it has left half of its work. The next deployment runs it"
        yield Finding(Code.NOT_RESTARTED, Severity.WARNING, unknown_end(view, lost), advice)
    elif not has_completed(view, service) and not any(map(is_live, tasks)):
        release = f"release {service.release.number}" if service.release else "its release"
        message = f"{service.spec.name} has not completed, and gets no further task because {release} has ended"
        advice = "it keeps that release's spec; check whether it has left half of its work. The next deployment runs it"
        yield Finding(Code.NOT_RESTARTED, Severity.WARNING, message, advice)


def _stopped(service: Service) -> Finding:
    message = f"{service.spec.name} is stopped"
    return Finding(Code.STOPPED, Severity.NOTE, message, "to start it", command=start_command(service))


def _stopped_by_migration(service: Service) -> Finding | None:
    spec = service.spec
    if STOPPED not in spec.labels:
        return None
    if spec.task.placement is not None and NO_NODE in spec.task.placement.constraints:
        start = f"update --constraint-rm {NO_NODE} {spec.name}"
    elif 0 in (spec.replicas, spec.total_completions):
        start = f"scale {spec.name}=1"
    else:
        return None
    return Finding(
        Code.REPLICAS,
        Severity.NOTE,
        f"{spec.name} is stopped by a migration from Docker Swarm",
        "see `pyswarm migrate status`. If it no longer runs in Swarm, start it with",
        command=f"pyswarm service {start}",
    )


def _update(view: View, service: Service, now: int) -> Iterator[Finding]:
    status = service.update_status
    if status is None:
        return
    state = state_of(service)
    if awaited(service, now):
        rollback = f"pyswarm service rollback {service.spec.name}"
        yield Finding(Code.UPDATE, Severity.WARNING, status.message, "to keep the old tasks", command=rollback)
    elif state in ROLLING:
        yield Finding(Code.UPDATE, Severity.PROGRESS, _progress(service, status))
    elif has_recovered(view, service, now):
        yield Finding(Code.ROLLED_BACK, Severity.NOTE, "the last rollback had failed, but all its tasks run now")
    elif state in HALTED:
        yield _paused(view, service, status)
    elif state is UpdateState.ROLLBACK_COMPLETED:
        yield from _rolled_back(view, service.spec.name, status, now)


def has_recovered(view: View, service: Service, now: int) -> bool:
    """Return whether a rollback is paused although it has nothing left to do, and its tasks keep running.

    As in Swarm, the stored state stays until the next update.
    """
    if state_of(service) is not UpdateState.ROLLBACK_PAUSED or service.update_status is None:
        return False
    if service.update_status.is_for_sidecars:  # the tasks of this service do not show their state
        return False
    live = [task for task in view.tasks_of_service(service.id) if is_live(task)]
    wanted = replicas_of(service) if service.spec.mode is ServiceMode.REPLICATED else 1
    running = [task for task in live if counts_as_running(view, task) and not is_dirty(view, task, service)]
    return len(running) == len(live) >= wanted and all(now - task.status.timestamp >= START_TIME for task in running)


def _progress(service: Service, status: UpdateStatus) -> str:
    """Return the status's message. For a revert, replace the text that Docker's clients expect."""
    if service.release is not None and service.changed_by == author_of_revert(service.release.number):
        return status.message.replace(REQUESTED_ROLLBACK, f"release {service.release.number} is being reverted")
    return status.message


def _paused(view: View, service: Service, status: UpdateStatus) -> Finding:
    task_id, cause = failure_of(status)
    message = status.message
    if task_id:
        noun = "update" if state_of(service) is UpdateState.PAUSED else "rollback"
        message = f"the {noun} is paused, because {_failure(view, view.task(task_id), cause)}"
    *others, last = _ways_out_of_pause(view, service, status)
    # A finding has only one command, so the other commands become part of the text.
    words = "; ".join([*map(str, others), last.words])
    return Finding(Code.UPDATE, Severity.ERROR, message, words, command=last.command)


def _ways_out_of_pause(view: View, service: Service, status: UpdateStatus) -> list[Remedy]:
    """Return at least one remedy for a paused update or rollback."""
    release = active_release(view, service.spec.labels.get(STACK, ""))
    if release is not None and release.options.revert != Revert.NEVER and has_mark(release, service):
        return [Remedy(f"release {release.number} handles this failure", f"pyswarm stack releases {release.stack}")]
    of_sidecars = list(sidecars.ways_out_of_pause(view, service))
    if status.is_for_sidecars and of_sidecars:
        return of_sidecars
    own = Remedy("correct the service and update it again")
    if state_of(service) is UpdateState.PAUSED and service.previous_spec is not None:
        own = Remedy(f"{own.words}, or return to the previous spec", f"pyswarm service rollback {service.spec.name}")
    return [own, *of_sidecars]


def _rolled_back(view: View, name: str, status: UpdateStatus, now: int) -> Iterator[Finding]:
    """Yield a finding about a completed rollback, if a failure has caused it."""
    task_id, cause = failure_of(status)
    if not task_id and not cause:
        return
    task = view.task(task_id)
    reason = _failure(view, task, cause) if task_id else cause
    age = now - status.completed_at
    severity = Severity.WARNING if age < ROLLBACK_WARNING else Severity.NOTE
    message = f"the last update was rolled back {whole_seconds(age)} ago, because {reason}"
    if status.is_for_sidecars:
        words = f"the sidecars of {name} run with their previous specs"
        command = ""
    else:
        words = f"{name} runs with its previous spec; to see what the update changed"
        command = f"pyswarm service history {name}"
    yield Finding(Code.ROLLED_BACK, severity, message, words, task, command=command)


def _failure(view: View, task: Task | None, cause: str) -> str:
    """`task` is None if the failed task was deleted."""
    place = f" on {host_of(view, task)}" if task is not None and task.node_id else ""
    owner = f" of the sidecar {task.service_name}" if task is not None and task.main is not None else ""
    return f"a new task{owner} failed{place}" + (f": {cause}" if cause else "")


def _failing_dependencies(view: View, service: Service, now: int) -> Iterator[Finding]:
    """If the service waits for its dependencies, yield their failures, such as `db: 2 tasks failed ...`."""
    for dependency in service.spec.depends_on if service.wait_reason else ():
        other = view.service_by_name(dependency.service)
        for found in failures(view, other, now) if other is not None else ():
            if found.severity is not Severity.NOTE:
                message = f"{dependency.service}: {found.message}"
                yield replace(found, code=Code.DEPENDENCY, severity=Severity.WARNING, message=message, task=None)


def _replicas(view: View, service: Service, live: Sequence[Task], found: Sequence[Finding]) -> list[Finding]:
    """Return a finding if the service has 0 replicas, or if tasks are missing and `found` does not say why."""
    name, mode = service.spec.name, service.spec.mode
    if mode is ServiceMode.REPLICATED and not replicas_of(service):
        start = f"pyswarm service scale {name}=1"
        return [Finding(Code.REPLICAS, Severity.NOTE, f"{name} has 0 replicas", "to start a task", command=start)]
    if mode.is_job or any(item.severity is not Severity.NOTE or item.code is Code.NOT_RESTARTED for item in found):
        return []
    running = sum(counts_as_running(view, task) and not is_dirty(view, task, service) for task in live)
    reachable = sum(not is_on_down_node(view, task) for task in live)
    desired = replicas_of(service) if mode is ServiceMode.REPLICATED else max(1, reachable)
    if running >= desired:
        return []
    return [
        Finding(Code.REPLICAS, Severity.PROGRESS, f"{running} of {desired} {pluralize(desired, 'task')} run so far")
    ]
