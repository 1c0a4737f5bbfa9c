"""Selects the changes that a watcher receives."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from manager.state.store import KINDS, STORED, Event, EventKind, Kind

ALL_KINDS: frozenset[Kind] = frozenset(KINDS.values())


@dataclass(frozen=True, slots=True)
class Selector:
    """Selects the changes that match all fields. A field with its default value matches every change."""

    kinds: frozenset[Kind] = ALL_KINDS
    actions: frozenset[EventKind] = frozenset(EventKind)
    id: str = ""
    name: str = ""
    """The object's `StoredKind.shown_name`. Case does not matter."""
    service_id: str = ""
    """Service of a task. If set, only tasks match."""
    node_id: str = ""
    labels: Mapping[str, str] = field(default_factory=dict)

    def matches(self, event: Event) -> bool:
        item = event.object
        return (
            type(item) in self.kinds
            and event.kind in self.actions
            and self.id in ("", item.id)
            and (not self.name or self.name.lower() == STORED[type(item)].shown_name(item).lower())
            and self.service_id in ("", getattr(item, "service_id", None))
            and self.node_id in ("", getattr(item, "node_id", None))
            and (not self.labels or self.labels.items() <= STORED[type(item)].labels(item).items())
        )
