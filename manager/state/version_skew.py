"""The errors for values and published ports that an older version of pyswarm does not support."""

from collections.abc import Collection, Iterable

from core.errors import FailedPrecondition
from core.levels import FIRST, LEVEL_0_3, LEVEL_NETWORKS, LEVEL_UDP
from core.model import Binding, PortError, Protocol
from manager.state.store import View
from manager.state.store.level import TooNew
from raft import Member

_SERVED_SINCE = {Protocol.UDP: LEVEL_UDP, Protocol.SCTP: LEVEL_NETWORKS}
"""The first feature level (core.levels) of nodes that serve published ports of these protocols."""
_TOO_OLD = "cannot be served by this node's version of pyswarm"


def unsupported_ports(level: int, published: Collection[Binding]) -> list[PortError]:
    """Return an error for each published port that a node of this feature level does not serve."""
    return [
        PortError(binding.port, f"port {binding} {_TOO_OLD}", binding.protocol, binding.host_ip)
        for binding in sorted(published)
        if max(FIRST, level) < (LEVEL_0_3 if binding.host_ip else _SERVED_SINCE.get(binding.protocol, FIRST))
    ]


def too_new_error(error: TooNew, members: Iterable[Member], view: View) -> FailedPrecondition:
    outdated = _outdated(error.since, members, view)
    if not outdated:
        return FailedPrecondition(
            f"{error.what} cannot be stored yet: the managers were updated just now; try again in a moment"
        )
    return FailedPrecondition(
        f"{error.what} cannot be stored while a manager runs a version of pyswarm that does not support it. "
        f"Update pyswarm on {', '.join(outdated)}, or leave this value out"
    )


def _outdated(level: int, members: Iterable[Member], view: View) -> list[str]:
    return [_name(member, view) for member in members if member.level < level]


def _name(member: Member, view: View) -> str:
    node = view.node(member.node_id)
    hostname = node.description.hostname if node is not None and node.description is not None else ""
    unknown = "" if member.level else " (its version is unknown, because it cannot be reached)"
    return f"{hostname or member.node_id}{unknown}"
