"""Deletes a node's expired backups and copies of volumes, by the product's rules and the node's clock."""

from core.model import BackupSnapshot, CopyKind, VolumeJob
from core.settings.retention import Retention
from core.settings.volumes import settings_of
from tests.support.cluster_sim.volume_agent import VolumeAgent
from worker.volumes.rules import CopyClocks, is_obsolete


class ExpiringVolumes(VolumeAgent):
    def restart(self) -> None:
        """Call this at each start of the daemon."""
        self._copy_clocks = CopyClocks()

    def store_backup(self, job: VolumeJob, at: int, rows: frozenset[int]) -> tuple[BackupSnapshot, ...]:
        made = super().store_backup(job, at, rows)
        repository = self.repository_of(job)
        retention = Retention.of_volume(job.tag, settings_of(job.labels).backup, job.min_keep)
        for snapshot in retention.expired(_by_time(made), self.agent.system_time()):
            del repository[snapshot]
        for notify in self.world.on_backup:
            notify(self.agent, job.name, made[-1], list(repository))
        return _by_time(tuple(repository))

    def delete_expired_copies(self) -> list[str]:
        """Delete the data that was set aside, if its time has come. Return the names of its volumes."""
        kept = [copy for copy, _ in self.disk.copies.values() if copy.kind is CopyKind.SET_ASIDE]
        times = self._copy_clocks.times(kept, self.agent.system_time(), self.agent.machine.monotonic_ns())
        expired = [copy for copy in kept if is_obsolete(copy, self.home(copy.name), 0, times[copy])]
        for copy in expired:
            del self.disk.copies[copy.name, copy.id]
            self.check_soon()
        return [copy.name for copy in expired]


def _by_time(snapshots: tuple[BackupSnapshot, ...]) -> tuple[BackupSnapshot, ...]:
    """Sort the snapshots as restic does."""
    return tuple(sorted(snapshots, key=lambda snapshot: snapshot.at))
