"""The simulation of releases, with a database whose volume is backed up before each migration.

The further rule: when a release with a migration changes a service, the repository has the release's snapshot, and
this snapshot has all rows from before the release.
"""

from dataclasses import replace

from core.model import BackupTarget, BackupTargetSpec, Release, SecretSpec, Service, ServiceSpec, Volume
from core.settings.releases import Action
from manager.releases.backups import BackupFailed
from manager.rules.releases import changed_services
from manager.state.store import Commit, EventKind, Transaction
from manager.transactions import secrets_and_configs
from tests.support.cluster_sim import images
from tests.support.cluster_sim.failures import Failures
from tests.support.cluster_sim.release_run import ReleaseSimulation, with_version
from tests.support.memory.releases import server
from tests.support.memory.volume_cluster import mount

_URL = "s3:https://backups.test"


class ReleaseBackupSimulation(ReleaseSimulation):
    HAS_VOLUMES = True

    def __init__(self, seed: int, restless: bool = False) -> None:
        super().__init__(seed, restless)
        self._cluster.write(_add_target)
        self._database = _database(self._rng.choice(["pause", "stop"]))
        self._rows: dict[str, frozenset[int]] = {}
        """The rows that the snapshot of each release must have."""
        self._view.watch(self._check_backups)

    def fail(self) -> None:
        acts = [act for act in Failures.ACTS if act != "remove_node"]  # nobody here restores a lost volume
        getattr(self._failures, self._rng.choice(acts))()

    def _submit(self, *specs: ServiceSpec, **fields: object) -> None:
        if specs:
            specs = (*specs, self._database)
        try:
            super()._submit(*specs, **fields)
        except BackupFailed:
            assert not self.world.failures_ended
            self.outcomes["backup refused"] += 1

    def _check_backups(self, commit: Commit) -> None:
        for kind, item, old in commit.events:
            if isinstance(item, Release) and kind is EventKind.CREATE:
                self._record_rows(item)
            elif isinstance(item, Service) and kind is not EventKind.DELETE:
                mark = item.release
                is_sent = mark is not None and (old is None or old.release != mark)
                if is_sent and not mark.is_revert and mark.id in self._rows:
                    self._check_snapshot(self._view.get(Release, mark.id))

    def _record_rows(self, release: Release) -> None:
        volume = self._view.named(Volume, "data")
        migrates = any(item.name == "migrate" and item.action != Action.REMOVE for item in changed_services(release))
        if migrates and volume is not None and volume.has_data:
            folder = self.world.agents[volume.node_id].volumes.disk.volumes["data"]
            self._rows[release.id] = frozenset(folder.rows)

    def _check_snapshot(self, release: Release) -> None:
        (backup,) = release.backups
        stored = {snapshot.id: rows for snapshot, rows in self.world.repositories.get(f"{_URL}/data", {}).items()}
        assert backup.snapshot in stored, f"release {release.number} changes a service without a backup"
        assert stored[backup.snapshot] >= self._rows[release.id], f"the backup of release {release.number} lacks rows"
        self.outcomes["backed up"] += 1


def _add_target(tx: Transaction) -> None:
    secrets_and_configs.create(tx, "keys", SecretSpec("keys", data=b"RESTIC_PASSWORD=secret"))
    tx.create(BackupTarget("offsite", spec=BackupTargetSpec("offsite", url=_URL, secret="keys")))


def _database(backup_mode: str) -> ServiceSpec:
    data = mount(placement="pin", backup="offsite every=2m", backup_mode=backup_mode, backup_on_migration="true")
    spec = with_version(server("db", images.GOOD[0], update=None), 0)
    return replace(spec, task=replace(spec.task, container=replace(spec.task.container, mounts=(data,))))
