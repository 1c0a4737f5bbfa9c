"""Refuses settings of volumes that some managers would ignore."""

from collections.abc import Mapping

from core.levels import LEVEL_0_5
from core.settings.volumes import BACKUP_ON_MIGRATION, FROM_IMAGE
from manager.state.store import View
from manager.state.store.level import TooNew, level_of


def check_label_levels(view: View, labels: Mapping[str, str]) -> None:
    """Raise TooNew if a label of a volume needs a higher feature level."""
    for label in (BACKUP_ON_MIGRATION, FROM_IMAGE):
        if label in labels and level_of(view) < LEVEL_0_5:
            raise TooNew(f"the label {label}", LEVEL_0_5)
