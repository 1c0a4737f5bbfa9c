"""Names the repositories of a backup target whose check has failed. Versions before 0.5.0 did not."""

from core.model import BackupTarget
from manager.state.store import Transaction
from manager.storage.targets import repositories_on


def add_failed_repositories(tx: Transaction) -> None:
    """Count all repositories as damaged, because the cause is unknown. The next check then reads all their data."""
    for target in list(tx.all(BackupTarget)):
        if target.check.failures and not target.failed_repositories:
            names = tuple(repositories_on(tx, target))
            tx.change(target, failed_repositories=names, damaged_repositories=names)
