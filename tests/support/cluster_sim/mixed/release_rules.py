"""A good release succeeds if it fits one task at a time, and a release's result is true.

Visitors return to an older version only in a revert or rollback. A revert spares a database that converts its data, and
a cron job gets its spec after the migration.
"""

from dataclasses import dataclass

from core.model import (
    Node,
    Release,
    Service,
    ServiceSpec,
    Task,
    TaskSpec,
    UpdateState,
    UpdateStatus,
    Volume,
)
from core.settings.releases import Action, Cause, State
from manager.orchestrator.start_conditions import has_completed
from manager.rules.releases import changed_services, has_mark, unpacked
from manager.state.store import Commit, EventKind
from tests.support.cluster_sim.log_rules import is_live
from tests.support.cluster_sim.mixed import room
from tests.support.cluster_sim.mixed.addresses import Addresses
from tests.support.cluster_sim.mixed.faults import Faults
from tests.support.cluster_sim.mixed.specs import (
    API,
    CRON,
    DATABASE,
    MIGRATION,
    QUORUM,
    SIDECAR,
    STACK,
    WEB,
    Image,
    can_work,
    image_of,
    label_of,
    version_and_image,
    version_of,
)
from tests.support.cluster_sim.mixed.world import MixedWorld


@dataclass
class _Attempt:
    wanted: dict[str, ServiceSpec]
    earlier: dict[str, ServiceSpec]
    began_at: int
    must_succeed: bool


class ReleaseRules:
    def __init__(self, world: MixedWorld, addresses: Addresses, faults: Faults) -> None:
        self._world = world
        self._story = world.story
        self._addresses = addresses
        self._faults = faults
        self._attempts: dict[int, _Attempt] = {}
        self._reached = 0
        """All visitors have got this version, or a newer one."""
        self._last: list[Task] = []
        """The tasks that have served the visitors last."""
        self._restored: set[int] = set()
        """The versions that reverts and rollbacks have asked for since the last success."""
        addresses.on_change.append(self._check_visitors)

    def note(self, commit: Commit) -> None:
        """Record the releases' states. Call this before the addresses change."""
        for release in _with_new_state(commit):
            cause = f": {release.cause.message}" if release.cause and release.state != State.REVERTED else ""
            self._story.tell(f"release {release.number} is {release.state}{cause}")
            self._story.outcomes[release.state] += 1
            if release.number not in self._attempts:
                self._begin(release)
            earlier = self._attempts[release.number].earlier
            if release.state in (State.REVERTING, State.REVERTED) and WEB in earlier:
                self._restored.add(version_of(earlier[WEB].task))

    def check(self, commit: Commit) -> None:
        if self._attempts and any(_changes_room(item, old) for _, item, old in commit.events):
            attempt = self._attempts[max(self._attempts)]
            attempt.must_succeed &= room.fits_one_at_a_time(self._world, attempt.wanted.values())
        for release in _with_new_state(commit):
            self._check_state(release, self._attempts[release.number])
        for _, item, old in commit.events:
            if isinstance(old, Service) and item.spec.name == CRON and item.release != old.release:
                self._check_cron_job(item)

    def check_refusal(self, specs: list[ServiceSpec], message: str) -> None:
        """Check the refusal of a file without mistakes."""
        members = len(self._addresses.tasks_of(QUORUM))
        stops_members = self._world.view.service_by_name(QUORUM) is not None and "cannot back up" in message
        if stops_members and members <= 2:
            return  # a member has not returned from a drain yet, so a backup would cost the quorum
        if room.fits_one_at_a_time(self._world, specs) and not self._faults.did_harm_since(self._world.now):
            self._story.fail("a good release that fits is refused", message)

    def _begin(self, release: Release) -> None:
        wanted, earlier = unpacked(release.specs)
        is_good = all(map(can_work, wanted.values())) and room.fits_one_at_a_time(self._world, wanted.values())
        self._attempts[release.number] = _Attempt(wanted, earlier, self._world.now, is_good)
        if release.is_rollback and WEB in wanted:
            self._restored.add(version_of(wanted[WEB].task))

    def _check_state(self, release: Release, attempt: _Attempt) -> None:
        if release.state in (State.REVERTING, State.REVERTED, State.FAILED):
            self._check_failure(release, attempt)
        if release.state == State.REVERTING:
            self._check_conversion(release, attempt)
        if release.state == State.SUCCEEDED:
            self._story.outcomes["required success"] += attempt.must_succeed
            if not release.options.is_restart:  # a revert that has failed for lack of room may still go on
                self._restored.clear()
            self._check_versions(release, attempt.wanted)
        elif release.state == State.REVERTED:
            self._check_versions(release, attempt.earlier)

    def _check_failure(self, release: Release, attempt: _Attempt) -> None:
        cause = release.cause
        fronts = self._addresses.tasks_of(WEB)
        reached = [task for front in fronts for task in self._addresses.reached_by(front, API)]
        served = [*fronts, *reached, *self._addresses.tasks_of(API)]
        if any(image_of(task.spec) in (Image.ERRORS, Image.HANGING) for task in served) and cause.code == Cause.ERRORS:
            attempt.must_succeed = False  # the broken version of a superseded release has not been replaced in time
        if cause.code == Cause.BACKUP_FAILED and self._world.job_failed_at >= attempt.began_at:
            attempt.must_succeed = False
        if attempt.must_succeed and cause.code != Cause.CANCELLED and not self._faults.did_harm_since(attempt.began_at):
            self._story.fail(f"a good release that fits has failed ({cause.code})", cause.message, cause.service)

    def _check_conversion(self, release: Release, attempt: _Attempt) -> None:
        if DATABASE not in attempt.earlier:
            return
        service = self._world.view.service_by_name(DATABASE)
        image = service.spec.task.container.image
        if image == attempt.earlier[DATABASE].task.container.image:
            return
        is_spared = any(member.name == DATABASE and member.spared for member in release.services)
        for task in filter(is_live, self._world.view.tasks_of_service(service.id)):
            if task.status.is_converting and task.spec.container.image == image and not is_spared:
                self._story.fail("a revert interrupts a conversion", label_of(task), DATABASE)

    def _check_cron_job(self, job: Service) -> None:
        release = self._world.newest_release()
        if not has_mark(release, job) or all(member.name != MIGRATION for member in changed_services(release)):
            return
        migration = self._world.view.service_by_name(MIGRATION)
        if not (has_mark(release, migration) and has_completed(self._world.view, migration)):
            self._story.fail("a cron job gets new code before its migration", f"in release {release.number}", CRON)

    def _check_versions(self, release: Release, specs: dict[str, ServiceSpec]) -> None:
        rule = f"a service has the wrong version after '{release.state}'"
        for member in release.services:
            name = member.name
            if member.spared or member.action == Action.SKIP or name not in specs:
                continue
            if release.options.is_restart and member.action == Action.KEEP:
                continue  # a restart says nothing about the services that it leaves out
            wanted = specs[name].task
            if not _is_same(self._world.view.service_by_name(name).spec.task, wanted):
                self._story.fail(rule, f"the spec of {name}, after release {release.number}", name)
            for task in self._serving(name):
                if not _is_same(task.spec, wanted) and not self._faults.affect(task.node_id):
                    self._story.fail(rule, f"{label_of(task)} serves after release {release.number}", name)

    def _serving(self, name: str) -> list[Task]:
        if name != SIDECAR:
            return self._addresses.tasks_of(name)
        return [task for task in self._world.containers.of_service(name) if task.main.id in self._addresses.served[WEB]]

    def _check_visitors(self, name: str, before: list[Task], after: list[Task]) -> None:
        if name != WEB or not after:
            return
        oldest = min(after, key=lambda task: version_of(task.spec))
        version = version_of(oldest.spec)
        if version < self._reached and not self._may_return(oldest, before, after):
            self._story.fail(
                "visitors return to an older version", f"{label_of(oldest)} after version {self._reached}", WEB
            )
        self._reached = version
        self._last = after

    def _may_return(self, task: Task, before: list[Task], after: list[Task]) -> bool:
        release = self._world.newest_release()
        goes_back = release.state == State.REVERTING or (release.is_rollback and release.state == State.RUNNING)
        status = self._world.view.service(task.service_id).update_status or UpdateStatus()
        is_undone = status.state in (UpdateState.ROLLBACK_STARTED, UpdateState.ROLLBACK_COMPLETED)
        if is_undone and status.started_at == self._world.cluster.now:
            return True  # the failed switch of a superseded release is reverted
        if goes_back or version_of(task.spec) in self._restored:
            return True
        if all(map(self._faults.have_taken, self._last)):
            return True  # faults have taken the new version, so only the old one can keep the site up
        # In an update in batches, an old task serves again when its node is back.
        only_joins = {item.id for item in before} <= {item.id for item in after}
        return only_joins and self._faults.affect(task.node_id)


def _is_same(one: TaskSpec, other: TaskSpec) -> bool:
    return version_and_image(one) == version_and_image(other)


def _with_new_state(commit: Commit) -> list[Release]:
    events = [
        event for event in commit.events if isinstance(event.object, Release) and event.kind is not EventKind.DELETE
    ]
    releases = [item for _, item, old in events if item.stack == STACK and (old is None or old.state != item.state)]
    return sorted(releases, key=lambda release: release.number)


def _changes_room(item: object, old: object) -> bool:
    if isinstance(old, Node):
        return (item.spec, item.role) != (old.spec, old.role)
    if isinstance(old, Service):
        return item.spec.replicas != old.spec.replicas
    return isinstance(old, Volume) and item.transfer != old.transfer
