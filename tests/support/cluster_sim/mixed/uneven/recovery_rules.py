"""Once a fault is over, the cluster recovers without a command, and has deleted nothing because of it.

`schedule_rules` has the part about cron jobs, and `ServingRules.shortfall` the part about replicas.
"""

from collections.abc import Iterator

from core.clock import SECOND
from core.model import BackupSnapshot, NodeState, Release, Service, Volume
from manager.state.store import Commit, EventKind
from tests.support.cluster_sim.mixed.specs import HOUR, STACK
from tests.support.cluster_sim.mixed.uneven.agent import UnevenAgent
from tests.support.cluster_sim.mixed.uneven.chores import KEPT_BACKUPS, NOTES, PERIOD, PREVIEW, Chores
from tests.support.cluster_sim.mixed.uneven.clients import choices_of
from tests.support.cluster_sim.mixed.uneven.faults import UnevenFaults
from tests.support.cluster_sim.mixed.uneven.world import UnevenWorld
from tests.support.cluster_sim.volume_jobs import LONGEST_STEP

_CLEANUP_PERIOD = 30 * SECOND


class RecoveryRules:
    def __init__(self, world: UnevenWorld, chores: Chores, faults: UnevenFaults) -> None:
        self._world = world
        self._story = world.story
        self._chores = chores
        self._faults = faults
        self._backups: dict[BackupSnapshot, int] = {}
        """Maps all backups of NOTES, in the order in which they were made, to the errors (ns) of their dates."""
        self._backed_up_at = 0
        world.view.watch(self._read)
        world.on_backup.append(self._check_backups)
        self._check_copies()

    def problems_of_nodes(self) -> Iterator[tuple[str, str]]:
        """Yield a rule and a detail for each node that has not recovered."""
        world = self._world
        if world.leader is None:
            yield "the cluster gets no leader", ", ".join(world.manager_ids)
        for agent in world.agents.values():
            if not world.certificates.is_valid(agent, world.now):
                yield "a node keeps a certificate that is not valid", agent.id
            if world.view.node(agent.id).status.state is not NodeState.READY:
                yield "a node stays down", agent.id
            if agent.description.reports:
                yield "a node keeps reporting a fault", agent.description.reports[0].message
            if any(len(choice.chosen) < len(choice.offered) for choice in choices_of(agent)):
                yield "clients do not return to a task", f"on {agent.id}"

    def problems_of_chores(self) -> Iterator[tuple[str, str]]:
        """Yield a rule and a detail for each thing that should have happened since the faults."""
        view, over_at, preview = self._world.view, self._faults.over_at, self._chores.preview
        if view.named(Volume, NOTES) and self._backed_up_at < over_at:
            yield "backups do not go on", f"the last one was {(self._world.now - self._backed_up_at) // SECOND} s ago"
        if preview and preview.ttl <= 2 * PERIOD and view.service_by_name(PREVIEW):
            yield "a preview outlives its ttl", f"its ttl is {preview.ttl // SECOND} s"

    def _read(self, commit: Commit) -> None:
        for kind, item, _ in commit.events:
            if kind is not EventKind.DELETE:
                continue
            if isinstance(item, Service) and item.spec.name == PREVIEW:
                self._check_preview()
            elif isinstance(item, Volume) or (isinstance(item, Release) and item.stack == STACK):
                self._story.fail(f"a {type(item).__name__.lower()} is deleted", item.id)

    def _check_preview(self) -> None:
        deployed_at, ttl = self._chores.preview
        self._story.tell("the preview is removed")
        if (left := deployed_at + ttl - self._world.now) > SECOND:
            self._story.fail("a preview is deleted before its time", f"{left // SECOND} s were left")

    def _check_backups(self, home: UnevenAgent, name: str, new: BackupSnapshot, kept: list[BackupSnapshot]) -> None:
        if name != NOTES:
            return
        self._story.tell(f"backup {int(new.id, 16)} of {name} is made")
        self._backups[new] = new.at - self._world.now
        self._backed_up_at = self._world.now
        protected = self._protected_backups()
        if home.system_time() - new.at <= LONGEST_STEP:  # else the clock was corrected during the backup
            protected.append(new)
        for backup in protected:
            if backup not in kept:
                self._story.fail("one of the newest backups is deleted", f"backup {int(backup.id, 16)}")

    def _protected_backups(self) -> list[BackupSnapshot]:
        """Return the newest backups, except in the manual's two limits.

        Those with too early a date count as old ones, and those that are dated up to an hour ahead displace others.
        """
        if any(0 < error <= HOUR for error in self._backups.values()):
            return []
        return [backup for backup in list(self._backups)[-KEPT_BACKUPS:] if self._backups[backup] >= -LONGEST_STEP]

    def _check_copies(self) -> None:
        """A node keeps the data of a moved volume for a day, which is longer than any run."""
        self._world.after(_CLEANUP_PERIOD, self._check_copies)
        for agent in self._world.agents.values():
            for name in () if agent.is_cut else agent.volumes.delete_expired_copies():
                self._story.fail("the kept data of a volume is deleted", f"{name} on {agent.id}")
