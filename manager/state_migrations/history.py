"""Reads the history's records of earlier versions. They are copies of past objects, which no migration can write."""

from dataclasses import replace

from core.model import Service, StoreObject, Volume
from manager.state.store import Event
from manager.state_migrations.codes import with_codes
from manager.state_migrations.updates import with_update_details
from manager.streams.watch import Changes


def migrated_changes(changes: Changes) -> Changes:
    """Return the changes with the codes and details from which `service history` builds its texts."""
    return replace(changes, events=tuple(map(_migrated_event, changes.events)))


def _migrated_event(event: Event) -> Event:
    if not isinstance(event.object, Service | Volume):
        return event
    old = None if event.old is None else _migrated(event.old)
    return Event(event.kind, _migrated(event.object), old)


def _migrated(item: StoreObject) -> StoreObject:
    return with_update_details(item) if isinstance(item, Service) else with_codes(item)
