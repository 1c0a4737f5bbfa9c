"""The minimum retention of backup targets."""

from core.model import BackupTarget
from core.settings.volumes import TEAMS_MIN_KEEP
from manager.queries.teams import team_of
from manager.state.store import View


def min_keep_of(view: View, target_name: str, volume_name: str) -> str:
    """Return the volume's minimum retention on the target. The default only concerns volumes that deployers control."""
    target = view.named(BackupTarget, target_name)
    if target is not None and target.spec.min_keep:
        return target.spec.min_keep
    return TEAMS_MIN_KEEP if team_of(view, volume_name) else ""
