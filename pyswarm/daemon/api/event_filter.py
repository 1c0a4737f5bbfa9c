"""Docker's filters of events."""

from collections.abc import Callable, Mapping, Sequence

from core.errors import InvalidArgument
from manager.control.api import Filters
from manager.control.filters import has_labels
from pyswarm.common import api
from pyswarm.daemon.wire.kinds import SHOWN

SWARM, LOCAL = "swarm", "local"
_OF_CLUSTER = frozenset(shown.type_name for shown in SHOWN.values())
_BY_ACTOR = _OF_CLUSTER | {"container", "daemon", "image", "plugin"}
"""Filters that are named after a type of object.

Each matches the beginning of an object's id or name, and excludes events of other types.
"""
_BOTH = frozenset(shown.type_name for shown in SHOWN.values() if shown.is_in_engine)
"""The types of objects that both the cluster and the engine have."""
_KNOWN = _BY_ACTOR | {"event", "label", "scope", "type"}


class EventFilter:
    """Selects events. Raises InvalidArgument for an unknown filter, which Docker's engine would ignore.

    An unknown value, such as a type that does not exist, matches no event, as in Docker.
    """

    def __init__(self, filters: Filters) -> None:
        unknown = sorted(filters.keys() - _KNOWN)
        if unknown:
            raise InvalidArgument(f"invalid filter '{unknown[0]}'; valid filters: {', '.join(sorted(_KNOWN))}")
        self._filters = {key: values for key, values in filters.items() if values}

    def wants(self, scope: str) -> bool:
        """Return whether events of `scope`, SWARM or LOCAL, can match the filters."""
        types = self._filters.get("type")
        return scope in self._filters.get("scope", (scope,)) and (
            types is None or any(one in _BOTH or (one in _OF_CLUSTER) is (scope == SWARM) for one in types)
        )

    def passes(self, event: api.Event) -> bool:
        """Return whether the event matches all filters."""
        tests: Mapping[str, Callable[[Sequence[str]], bool]] = {
            "type": lambda values: event["Type"] in values,
            "scope": lambda values: event["scope"] in values,
            "event": lambda values: event["Action"] in values,
            "label": lambda values: has_labels(event["Actor"]["Attributes"], values),
        }
        return all(
            tests[key](values) if key in tests else _matches_actor(event, key, values)
            for key, values in self._filters.items()
        )


def _matches_actor(event: api.Event, kind: str, values: Sequence[str]) -> bool:
    names = (event["Actor"]["ID"], event["Actor"]["Attributes"].get("name", ""))
    return event["Type"] == kind and any(name.startswith(tuple(values)) for name in names)
