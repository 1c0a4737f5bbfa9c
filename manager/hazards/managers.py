"""A rule for changes that keep a task stopped until the managers have stored their result."""

from collections.abc import Iterator

from core.model import Availability, NodeState, Role, Volume, VolumeAction
from core.settings.hazards import HazardCode
from manager.hazards.proposal import Hazard, Proposal, listed
from manager.rules.bindings import claimants, moves_on_drain
from manager.rules.tasks import is_live
from manager.state.store import View
from manager.storage.volumes.problems import homed_on


def transfers_without_spare_manager(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Yield a hazard if a move or restore stops tasks while the loss of one more manager would end the quorum."""
    names = {volume.spec.name for volume in _transferred(view, proposal) if any(map(is_live, claimants(view, volume)))}
    if not names:
        return
    managers = [node for node in view.nodes() if node.role is Role.MANAGER]
    up = sum(node.status.state is not NodeState.DOWN for node in managers)
    if up < len(managers) and up <= len(managers) // 2 + 1:
        yield Hazard(
            HazardCode.STOPPED,
            f"only {up} of {len(managers)} managers are up. If one more fails while the tasks of {listed(names)} are "
            "stopped, they stay stopped until it is back: repair the managers first",
        )


def _transferred(view: View, proposal: Proposal) -> Iterator[Volume]:
    for command in proposal.volume_commands:
        volume = view.named(Volume, command.new_name or command.name)
        if volume is not None and command.action in (VolumeAction.MOVE, VolumeAction.RESTORE):
            yield volume
    node = proposal.updated_node
    if node is not None and node.spec.availability is Availability.DRAIN:
        yield from (volume for volume in homed_on(view, node.id) if moves_on_drain(view, volume, node))
