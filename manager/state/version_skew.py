"""The errors for values and published ports that an older version of pyswarm does not support."""

from collections.abc import Collection, Iterable

from google.protobuf.message import Message

from core.errors import FailedPrecondition
from core.levels import FIRST, LEVEL_0_3, LEVEL_NETWORKS, LEVEL_UDP
from core.model import Binding, PortError, Protocol
from core.newer_values import newer_than
from core.settings import proxy_protocol, routes
from manager.state.store import STORED, Kind, View
from manager.state.store.level import TooNew, level_for, level_of
from proto import control_pb2 as pb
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


def check_kind(kind: Kind, members: Iterable[Member], view: View) -> None:
    """Raise FailedPrecondition if the cluster's feature level is too low for this kind of object."""
    needed = level_for(kind)
    if level_of(view) >= needed:
        return
    outdated = ", ".join(_outdated(needed, members, view))
    advice = f"update pyswarm on {outdated}" if outdated else "they were updated just now; try again in a moment"
    raise FailedPrecondition(f"the cluster has no {STORED[kind].noun}s until all managers support them: {advice}")


def check_known(message: Message, level: int, leader: str) -> None:
    """Raise FailedPrecondition if `message` has values that need a higher feature level than `level`.

    The leader would silently drop such values. `level` is the leader's feature level, and `leader` its address.
    """
    what = _newer_value(message, level)
    if what:
        raise FailedPrecondition(
            f"{what} cannot be stored: the leader, {leader}, runs a version of pyswarm that does not support it. "
            "Update pyswarm there, or leave this value out"
        )


def _newer_value(message: Message, level: int) -> str:
    """Return the name of a value that `level` does not support, or an empty string."""
    if isinstance(message, pb.CreateServiceRequest | pb.DryRunServiceRequest | pb.UpdateServiceRequest):
        needs_newer_leader = proxy_protocol.LABEL in message.spec.labels and level < LEVEL_UDP
        if needs_newer_leader:
            return f"label {proxy_protocol.LABEL}"
        for route in routes.valid_routes(message.spec.labels):
            if level < routes.level_for(route):
                return routes.described(route)
    if isinstance(message, pb.CreateObjectRequest):
        # The leader itself refuses a kind that it does not know.
        message = getattr(message.item, message.item.WhichOneof("object") or "")
    newer = next(iter(newer_than(max(level, FIRST), message)), None)
    return newer.path if newer is not None else ""


def _outdated(level: int, members: Iterable[Member], view: View) -> list[str]:
    return [_name(member, view) for member in members if member.level < level]


def _name(member: Member, view: View) -> str:
    node = view.node(member.node_id)
    hostname = node.description.hostname if node is not None and node.description is not None else ""
    unknown = "" if member.level else " (its version is unknown, because it cannot be reached)"
    return f"{hostname or member.node_id}{unknown}"
