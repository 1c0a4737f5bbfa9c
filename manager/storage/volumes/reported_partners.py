"""Adds those volumes to a restore that only the repository knows as partners, such as after their removal.

The node reports the other snapshots of the pause before it fetches any data. So they join before a task stops.
"""

from dataclasses import replace

from core.errors import FailedPrecondition
from core.ids import IdSource
from core.model import TransferStep, Volume, VolumeTransfer
from core.settings.volumes import RESTIC
from manager.rules.bindings import users_of
from manager.rules.team_rules import broken_rules
from manager.rules.teams import team_of
from manager.state.store import Transaction, View
from manager.storage.volumes import homes, partners, transfers


def add_to_restore(tx: Transaction, transfer: VolumeTransfer, ids: IdSource, now: int) -> None:
    """Start the restores of the reported partners. If one cannot start, the whole restore fails."""
    if transfer.is_move or transfer.step is not TransferStep.COPYING:
        return
    try:
        for volume in transfers.members_of(tx, transfer):
            if volume.transfer is not None and volume.transfer.adds_partners:
                _add_partners(tx, volume, volume.transfer, ids)
    except FailedPrecondition as error:
        transfers.fail(tx, transfer, error.message, now)


def _add_partners(tx: Transaction, volume: Volume, transfer: VolumeTransfer, ids: IdSource) -> None:
    members = partners.names_of(transfers.members_of(tx, transfer))
    for name, snapshot in transfers.progress_of(tx, volume).partner_snapshots.items():
        if name in members or not partners.is_still_partner(tx, volume, name):
            continue
        if not snapshot:
            copy = f"readable backup of the same time on {transfer.target}"
            raise partners.mismatch(volume, name, copy, "Choose another one with --from")
        stored = tx.named(Volume, name)
        partner = stored or homes.new_volume(tx, ids(), name)
        _check_can_join(tx, partner, transfer)
        if stored is None:
            tx.create(partner)
        transfers.start_restore(tx, partner, replace(transfer, snapshot=snapshot, of_volume=name, adds_partners=False))


def _check_can_join(view: View, partner: Volume, transfer: VolumeTransfer) -> None:
    """Raise FailedPrecondition for the reasons for which a command would refuse to restore the partner."""
    name = partner.spec.name
    for service in users_of(view, name):
        if team_of(view, service.spec.name) and (broken := broken_rules(view, service.spec)):
            raise FailedPrecondition(f"volume {name}: first correct or remove {service.spec.name}, because {broken[0]}")
    transfers.choose_node(view, [transfers.idle(view, partner)], RESTIC, view.node(transfer.to_node))
