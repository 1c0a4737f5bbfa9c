"""Judges how far a release has come with each of its services."""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from functools import cached_property

from core.clock import SECOND
from core.model import Release, ReleaseCause, ReleasedService, Service, ServiceSpec, TransferStep, Volume
from core.model.traffic import RoutingStatus
from core.settings.releases import Cause, Progress, Revert, State
from core.settings.service import settings_of
from core.units import format_duration
from manager.diagnosis import Code, RouteCheck, Severity
from manager.finding import ADVISORIES, OF_HOSTS
from manager.orchestrator.restart import is_stopping
from manager.orchestrator.rollout import DEFAULT_MONITOR
from manager.orchestrator.update_status import config_of, has_unfinished_revert
from manager.releases.backups import last_backup_progress
from manager.releases.judge.exposure import with_waits_for_servers
from manager.releases.judge.first_crashes import has_not_opened_its_port
from manager.releases.judge.rounds import Rounds
from manager.releases.judge.service import ServiceJudge
from manager.releases.one_shots import busy_one_shots
from manager.releases.plan.changes import GroupChange
from manager.releases.plan.services import why_unplaceable
from manager.releases.standing import READY, Standing
from manager.rules.clients import is_switching, listens
from manager.rules.conditions import serves
from manager.rules.handover import rivals_of
from manager.rules.release_contents import index_of
from manager.rules.releases import (
    changed_services,
    count_of,
    has_mark,
    is_first,
    is_past_watch,
    is_same_spec,
    pending_backups,
    services_of,
    target_of,
    unpacked,
)
from manager.rules.stopped import awaits_first_start
from manager.rules.tasks import is_dirty, is_wanted
from manager.rules.waits import may_still_run
from manager.state.store import View
from manager.transactions.services import port_holders

_OF_REVERT = {Progress.DONE: Progress.REVERTED, Progress.FAILED: Progress.FAILED}
_THE_WATCH = "the end of the watch"
_THE_OUTPUT = "clients to read its output"
_SCHEDULING_TIME = 2 * SECOND
"""The time (ns) after a move in which the waiting task gets its node. From then on, the gate protects it."""
_OUTPUT_TIME = 3 * SECOND
"""How long (ns) a revert keeps a failed service. Its removal deletes the output that explains the failure."""


def needs_revert(release: Release, member: ReleasedService, service: Service | None) -> bool:
    """Return whether a reverting release, or one that it has superseded, has changed the service."""
    if has_mark(release, service, is_revert=True):
        return False
    if has_mark(release, service) or (service is not None and has_unfinished_revert(service)):
        return True
    return not is_same_spec(target_of(release, member, service), service.spec if service else None)


class Judge:
    """Judges the services of one release. `view` must not change while an instance is in use."""

    def __init__(
        self, view: View, release: Release, routing: RoutingStatus, now: int, rounds: Rounds | None = None
    ) -> None:
        self._rounds = rounds
        self._view = view
        self._release = release
        self._now = now
        self._routes = RouteCheck(view, routing, now)
        self._services = services_of(view, release.stack)
        self._members = index_of(release)
        self._standings: dict[str, Standing] = {}

    def standings(self) -> dict[str, Standing]:
        """Return a standing for each service that the release changes. It must be its stack's newest release."""
        release = self._release
        has_revert = release.cause and release.options.revert != Revert.NEVER and release.state != State.SUPERSEDED
        judge = self._in_revert if has_revert else self._in_release
        for member in changed_services(release):
            self._standings[member.name] = judge(member, self._services.get(member.name))
        return self._standings if has_revert else with_waits_for_servers(self._view, release, self._standings)

    def _in_release(self, member: ReleasedService, service: Service | None) -> Standing:
        release = self._release
        spec = unpacked(release.specs).wanted.get(member.name)
        if service is None and spec is None:  # the release has removed it
            return self._of_removed(member)
        if is_past_watch(release) and spec is not None and not has_mark(release, service):
            return Standing(Progress.DONE)  # a user has changed or removed it since
        if service is None or spec is None or not has_mark(release, service):  # the release has not touched it yet
            return self._before_its_turn(member, spec)
        if release.watch is not None and any(change.service == member.name for change in release.watch.changes):
            spec = service.spec  # a user has updated it during the watch, which is no rollback
        if not is_past_watch(release):
            return self._with_spec(member, service, spec)
        if is_switching(service) and service.trial and service.trial.step_started_at:  # the old tasks still stand by
            return Standing(Progress.RETIRING)
        return self._while_tasks_stop(service.id)

    def _in_revert(self, member: ReleasedService, service: Service | None) -> Standing:
        release = self._release
        earlier = unpacked(release.specs).earlier.get(member.name)
        if member.spared:
            return self._in_release(member, service)
        if service is not None and earlier is not None and has_mark(release, service, is_revert=True):
            standing = self._with_spec(member, service, earlier)
            stopping = self._while_tasks_stop(service.id)
            if standing.progress is Progress.DONE and stopping.progress is Progress.RETIRING:
                # Connection pools use the failed tasks until these have stopped.
                return replace(standing, progress=Progress.REVERTING, active_until=stopping.active_until)
            return replace(standing, progress=_OF_REVERT.get(standing.progress, Progress.REVERTING))
        if release.state == State.REVERTING and needs_revert(release, member, service):
            if service is not None and earlier is None:
                return Standing(Progress.WAITING, self._awaited_by_added(service))
            return Standing(Progress.WAITING, self._port_holders(earlier))
        return Standing(Progress.REVERTED if earlier is None and service is None else Progress.UNTOUCHED)

    def _with_spec(self, member: ReleasedService, service: Service, spec: ServiceSpec) -> Standing:
        """Judge a service to which the release or its revert has given `spec`."""

        def judge() -> Standing:
            return ServiceJudge(self._view, self._release, member, service, spec, self._now).standing(self._routes)

        return judge() if self._rounds is None else self._rounds.standing(self._view, service, judge, self._now)

    def _unready_rivals(self, service: Service) -> list[str]:
        """Return the services that cannot take the clients back yet from a renamed service that still serves."""
        if not self._serves(service):
            return []
        unready = [rival for rival in rivals_of(self._view, service) if not self._serves(rival)]
        return [rival.spec.name for rival in unready if self._has_replicas_after_revert(rival)]

    def _awaited_by_added(self, added: Service) -> list[str]:
        """Return for what a revert waits before it removes a service that the release has added.

        If the service has the clients of another one, or something else that this may need, its removal is urgent.
        """
        if not added.is_passive and rivals_of(self._view, added):
            return self._unready_rivals(added)
        if self._release.watch is None or self._members.in_conflict:
            return []
        if self._has_just_failed(added):
            return [_THE_OUTPUT]
        return self._clients_in_revert

    def _has_just_failed(self, service: Service) -> bool:
        cause = self._release.cause
        task = self._view.task(cause.task_id) if cause is not None else None
        return task is not None and task.service_id == service.id and self._now < task.meta.updated_at + _OUTPUT_TIME

    @cached_property
    def _clients_in_revert(self) -> list[str]:
        """Return the services whose reverted tasks may still need a service that the release has added."""
        earlier = unpacked(self._release.specs).earlier
        names = []
        for member in changed_services(self._release):
            service = self._services.get(member.name)
            if service is None or member.spared or member.name not in earlier:
                continue
            is_due = needs_revert(self._release, member, service) and not self._port_holders(earlier[member.name])
            if is_due or self._while_tasks_stop(service.id).progress is Progress.RETIRING:
                names.append(member.name)
        return names

    def _serves(self, service: Service) -> bool:
        return any(serves(self._view, task) for task in self._view.tasks_of_service(service.id))

    def _has_replicas_after_revert(self, service: Service) -> bool:
        spec: ServiceSpec | None = service.spec
        if service.spec.name in self._members.changed_names:
            member = self._members.by_name[service.spec.name]
            if not member.spared and needs_revert(self._release, member, service):
                spec = target_of(self._release, member, service)
        return spec is not None and count_of(spec) > 0 and not service.is_stopped

    def _before_its_turn(self, member: ReleasedService, spec: ServiceSpec | None) -> Standing:
        """Judge a service that has not got its `spec` yet, which is None if the release removes it."""
        release = self._release
        if release.state == State.WAITING:  # a migration of an earlier release still runs
            return Standing(Progress.WAITING, [item.spec.name for item in busy_one_shots(self._view, release.stack)])
        if release.state != State.RUNNING:  # the release has ended or failed before its turn
            return Standing(Progress.UNTOUCHED)
        if volumes := pending_backups(release):  # nothing changes before the backups are complete
            active_until = last_backup_progress(self._view, release, self._now)
            return Standing(Progress.WAITING, [f"the backup of {name}" for name in volumes], active_until=active_until)
        if spec is not None:
            unplaceable = [name for name in self._unplaceable() if name != member.name] if member.is_one_shot else []
            return Standing(Progress.WAITING, self._awaited_by(member, spec, unplaceable), unplaceable=unplaceable)
        if not member.is_removed_last:  # it is removed at once
            return Standing(Progress.WAITING)
        if not is_past_watch(release):  # a revert would need it
            return Standing(Progress.WAITING, [_THE_WATCH], watch_time=self._watch_time_of_removal(member))
        if self._services[member.name].is_passive:  # its successor has the clients
            return Standing(Progress.WAITING)
        return Standing(Progress.WAITING, [f"the old tasks of {name}" for name in self._with_open_requests])

    def _watch_time_of_removal(self, member: ReleasedService) -> int:
        """Return how long (ns) the stack must work without the service; 0 if it can have no clients."""
        service = self._services[member.name]
        if self._release.options.revert == Revert.NEVER or not listens(self._view, service):
            return 0
        return config_of(self._view, service).monitor or DEFAULT_MONITOR

    @cached_property
    def _with_open_requests(self) -> list[str]:
        """Return the services whose old tasks may still need a service that the release removes."""
        names = []
        for member in changed_services(self._release):
            service = self._services.get(member.name)
            if not member.is_removed_last:
                is_retiring = self._standings[member.name].progress is Progress.RETIRING
            elif service is None:
                is_retiring = self._of_removed(member).progress is Progress.RETIRING
            else:
                is_retiring = service.is_passive
            if is_retiring:
                names.append(member.name)
        return names

    def _awaited_by(self, member: ReleasedService, spec: ServiceSpec, unplaceable: list[str]) -> list[str]:
        """Return the names of the services for which a service must wait before it gets `spec`."""
        awaits = [] if self._waits_by_itself(spec) and not member.smoke_test else member.awaits
        names = [name for name in self._members.in_conflict if self._standings[name].progress is not Progress.DONE]
        names += [name for name in awaits if not self._is_ready_for(member, self._standings[name])]
        names += [name for name in (*member.awaits, *member.after) if self._standings[name].waits_for]
        names += [name for name in (*member.awaits, *member.after) if self._has_room_of(member, name)]
        names += self._port_holders(spec)
        names += [f"a node for {name}" for name in unplaceable]
        names += [f"the move of {name}" for name in self._moves_in_outage(self._services.get(member.name))]
        return list(dict.fromkeys(names))

    def _is_ready_for(self, member: ReleasedService, awaited: Standing) -> bool:
        """Return whether `member` may begin. A test has one try, so it gives a server time to open its port."""
        if member.smoke_test and awaited.progress is Progress.WATCHING and awaited.status is not None:
            is_opening = any(has_not_opened_its_port(slot.task) for slot in awaited.status.slots)
            return self._release.watch is not None and not is_opening
        return awaited.progress in READY or awaited.is_testable

    def _unplaceable(self) -> Iterator[str]:
        """Yield the services that still have no node, and so would revert the release. Nothing undoes a migration."""
        release = self._release
        if release.options.revert == Revert.NEVER or is_first(release):
            return
        planned = self._members.unplaceable
        yield from (name for name in planned if why_unplaceable(GroupChange(self._view, release, name)))

    def _moves_in_outage(self, service: Service | None) -> Iterator[str]:
        """Yield the volumes for whose move the service is down. An unproved spec could prolong this outage."""
        if service is None or self._release.watch is None or self._serves(service):
            return
        for volume in self._view.find(Volume, "service", service.spec.name):
            move = volume.transfer
            if move is None or not move.is_move or move.step is TransferStep.COPYING:
                continue
            if move.is_active or self._now < move.step_at + _SCHEDULING_TIME:
                yield volume.spec.name

    def _has_room_of(self, member: ReleasedService, name: str) -> bool:
        """Return whether the plan lets `member` follow the service `name`, and that has not freed its room yet."""
        if member.plan is None or name not in member.plan.follows:
            return False
        if self._standings[name].progress not in READY:
            return True
        service = self._services[name]
        tasks = [task for task in self._view.tasks_of_service(service.id) if may_still_run(self._view, task)]
        # The orchestrator has yet to stop such a task, and the scheduler does not know its memory.
        outdated = (task for task in tasks if is_wanted(task) and is_dirty(self._view, task, service))
        if member.plan.task_limits and service.trial is None and any(outdated):
            return True
        return any(is_stopping(self._view, task, self._now) for task in tasks if not is_wanted(task))

    def _waits_by_itself(self, spec: ServiceSpec) -> bool:
        """Return whether the service has not started yet, so that its tasks wait for its dependencies anyway."""
        if self._release.options.is_safe and settings_of(spec).cron:
            return False  # it also awaits migrations that its `depends_on` does not name
        sidecar = settings_of(spec).sidecar
        main = self._services.get(sidecar.main if sidecar else spec.name)
        if main is not None:
            return awaits_first_start(main)
        # A renamed service must not prove itself against the old version of a service that it depends on.
        is_rename = bool(self._members.removed_last)
        return not (self._release.is_rollback or is_rename)

    def _port_holders(self, spec: ServiceSpec | None) -> list[str]:
        """Return the release's other services that have not released a port of `spec` yet."""
        if spec is None:
            return []
        holders = {item.spec.name for item, _ in port_holders(self._view, spec)} & self._members.changed_names
        return sorted(name for name in holders if not self._members.by_name[name].spared)

    def _of_removed(self, member: ReleasedService) -> Standing:
        record = next((item for item in self._release.removed if item.name == member.name), None)
        if record is None or self._release.watch is None:
            return Standing(Progress.DONE)
        return self._while_tasks_stop(record.id)

    def _while_tasks_stop(self, service_id: str) -> Standing:
        """Return RETIRING while a task of the service stops, or else DONE."""
        is_removed = self._view.service(service_id) is None
        for task in self._view.tasks_of_service(service_id):
            if (is_removed or not is_wanted(task)) and is_stopping(self._view, task, self._now):
                return Standing(Progress.RETIRING, active_until=self._now)
        return Standing(Progress.DONE)


def stalled(
    release: Release, code: Cause, limit: int, standings: Mapping[str, Standing], is_teams: bool
) -> ReleaseCause:
    """Return the cause for a release that has reached a time limit, with the service that holds it up."""
    what = "has not ended within" if code is Cause.DEADLINE else "has made no progress for"
    message = f"the release {what} {format_duration(limit)}"
    skipped = [Code.UPDATE, *ADVISORIES]
    if is_teams:
        skipped += OF_HOSTS
    for member in release.services:
        if member.plan and any(member.name in standing.unplaceable for standing in standings.values()):
            return ReleaseCause(code, f"{message}, and has run no migration: {member.plan.unplaceable}", member.name)
    for name, standing in standings.items():  # dependencies come first
        is_busy = standing.progress in (Progress.UPDATING, Progress.REVERTING) and not standing.waits_for
        if standing.status is None or not is_busy:
            continue
        for finding in (*standing.status.findings, *standing.routes):
            if finding.severity is not Severity.NOTE and finding.code not in skipped:
                text = "; ".join(filter(None, (finding.message, finding.advice)))
                return ReleaseCause(code, f"{message}: {text}", name, finding.task.id if finding.task else "")
        return ReleaseCause(code, message, name)
    return ReleaseCause(code, message)
