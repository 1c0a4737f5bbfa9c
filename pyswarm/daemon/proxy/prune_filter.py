"""The filters of `docker network prune` and `docker container prune`."""

from collections.abc import Mapping
from datetime import datetime
from time import time_ns

from core.clock import SECOND
from core.errors import InvalidArgument
from core.units import parse_duration
from manager.control.api import Filters
from manager.control.filters import has_labels


class PruneFilter:
    """Selects objects by labels and age. Raises InvalidArgument for an unknown filter or an invalid time."""

    def __init__(self, filters: Filters) -> None:
        for key in sorted(filters.keys() - {"label", "label!", "until"}):
            raise InvalidArgument(f"invalid filter '{key}': use label, label! or until")
        self._labels = filters.get("label", ())
        self._excluded = filters.get("label!", ())
        self._until = min((_moment(text) for text in filters.get("until", ())), default=None)

    def matches(self, labels: Mapping[str, str], created_at: int) -> bool:
        if self._until is not None and created_at >= self._until:
            return False
        return has_labels(labels, self._labels) and not any(has_labels(labels, [text]) for text in self._excluded)


def _moment(text: str) -> int:
    """Return the time in `text` as nanoseconds since 1970.

    `text` is an age like `24h`, a number of seconds since 1970, or an ISO date.
    """
    try:
        return int(float(text) * SECOND)
    except ValueError, OverflowError:
        pass
    try:
        return int(datetime.fromisoformat(text).timestamp()) * SECOND
    except ValueError:
        pass
    try:
        return time_ns() - parse_duration(text)
    except InvalidArgument:
        raise InvalidArgument(f"invalid filter 'until={text}': write a time like 24h or 2026-01-31T12:00:00") from None
