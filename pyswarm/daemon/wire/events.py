"""Events in Docker's form: the action, the object, and for an update the changed values."""

from collections.abc import Iterator
from dataclasses import replace

from core.clock import SECOND
from core.model import Meta, Node, StoreObject
from manager.state.store import STORED, Event, EventKind
from manager.streams.watch import Changes
from pyswarm.common import api
from pyswarm.common.json_objects import omit_zero
from pyswarm.daemon.wire.kinds import SHOWN

_ACTIONS = {EventKind.CREATE: "create", EventKind.UPDATE: "update", EventKind.DELETE: "remove"}


def show_events(changes: Changes) -> Iterator[api.Event]:
    """Yield an event for each change that a user can see. A node's new certificate, for example, causes no event.

    An object that stays in the store after its removal, such as a network, has no further events.
    """
    for event in changes.events:
        if type(event.object) in SHOWN and not _changes_only_certificate(event) and not _is_removed(event.old):
            yield {
                "Type": SHOWN[type(event.object)].type_name,
                "Action": "remove" if _is_removed(event.object) else _ACTIONS[event.kind],
                "Actor": {"ID": event.object.id, "Attributes": dict(sorted(_attributes(event).items()))},
                "scope": "swarm",
                "time": changes.at // SECOND,
                "timeNano": changes.at,
            }


def _is_removed(item: StoreObject | None) -> bool:
    return item is not None and STORED[type(item)].is_removed(item)


def _changes_only_certificate(event: Event) -> bool:
    """Return whether the event changes only the stored data about a node's certificate."""
    if event.kind is not EventKind.UPDATE or not isinstance(event.object, Node) or not isinstance(event.old, Node):
        return False
    return _without_certificate(event.object) == _without_certificate(event.old)


def _without_certificate(node: Node) -> Node:
    description = node.description and replace(node.description, certificate_issuer="", trust_root="")
    return replace(
        node,
        meta=Meta(),
        description=description,
        certificate_expires_at=0,
        certificate_issuer="",
        certificate_due=False,
        never_manager=False,
    )


def _attributes(event: Event) -> dict[str, str]:
    kind = type(event.object)
    attributes = {"name": STORED[kind].shown_name(event.object)}
    if event.kind is EventKind.UPDATE and event.old is not None:
        before, after = SHOWN[kind].event_values(event.old), SHOWN[kind].event_values(event.object)
        for key, value in after.items():
            if before.get(key) != value:
                attributes |= omit_zero(**{f"{key}.old": before.get(key), f"{key}.new": value})
    return attributes
