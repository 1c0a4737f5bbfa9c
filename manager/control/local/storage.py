"""The calls for volumes and backup targets."""

from dataclasses import replace

from core.ids import new_id
from core.model import (
    Volume,
    VolumeCommand,
)
from manager.control.local.base import ControlBase
from manager.state.store import Transaction, View
from manager.storage import targets
from manager.storage.volumes import commands
from manager.teams import policy
from manager.validation.checks import check_size


class StorageCalls(ControlBase):
    async def command_volume(self, command: VolumeCommand) -> None:
        check_size(command)
        made_id = new_id()
        now = self._clock.now()

        def apply(tx: Transaction) -> None:
            policy.check_volume_command(tx, command)
            commands.apply(tx, _by_name(tx, command), made_id, now)

        await self._replicator.update(apply)

    async def request_run(self, ref: str, is_check: bool) -> None:
        now = self._clock.now()
        await self._replicator.update(lambda tx: targets.request_run(tx, ref, is_check, now))

    async def accept_loss(self, ref: str) -> None:
        await self._replicator.update(lambda tx: targets.accept_loss(tx, ref))


def _by_name(view: View, command: VolumeCommand) -> VolumeCommand:
    """Return `command` with the volume's name in place of its id."""
    volume = view.get(Volume, command.name)
    return command if volume is None else replace(command, name=volume.spec.name)
