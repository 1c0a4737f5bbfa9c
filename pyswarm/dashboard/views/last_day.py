"""The plots of the last day of a service or node, with its releases and alerts."""

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import NamedTuple

from core.limits import MAX_HISTORY_NODES, MAX_HISTORY_SERVICES
from pyswarm.client.connection import ApiPath
from pyswarm.client.formatting import seconds_of
from pyswarm.common import api
from pyswarm.dashboard.views.parts import Cell, Column, Context, View, cell, moment, table, unread

_HOURS = ("1", "6", "24")
_MINUTE = 60
_COMPARED = 10 * _MINUTE
"""The longest time in seconds, before and after a change, whose response times are compared."""
_NOISE = 0.02
"""Response times differ by so many seconds without a cause."""
_NOTHING = (
    "Nothing is recorded yet. The first point takes two minutes. A cluster with "
    f"more than {MAX_HISTORY_NODES} nodes or {MAX_HISTORY_SERVICES:,} services records nothing: use Prometheus."
)

_Points = Sequence[tuple[float, api.UsagePoint]]
"""Each point with the start of its minute, in seconds since 1970."""


class _Figure(NamedTuple):
    title: str
    read: Callable[[api.UsagePoint], float | None]
    factor: float
    """Converts the API's value to `unit`."""
    unit: str
    least: float = 0
    limit: float = 0


_FIGURES = (
    _Figure("Response time", lambda point: point.get("Latency"), 1000, "ms", least=8),
    _Figure("Requests", lambda point: point.get("Requests"), _MINUTE, "/min", least=8),
    _Figure("Errors (5xx)", lambda point: point.get("Errors"), _MINUTE, "/min", least=8),
    _Figure("CPU", lambda point: point.get("CPU"), 100, "percent", least=8),
    _Figure("Memory", lambda point: point.get("Memory"), 1, "bytes", least=1 << 20),
)


class _Event(NamedTuple):
    number: int
    at: float
    mark: api.UsageMark


def last_day_of(collection: str, object_id: str) -> ApiPath[api.UsageHistory]:
    """Return the path in the API. `collection` is `services` or `nodes`."""
    return ApiPath(f"/pyswarm/{collection}/{object_id}/usage")


def last_day_parts(context: Context, path: ApiPath[api.UsageHistory]) -> list[View]:
    history = context.cluster.response(path)
    if history is None:
        return [unread(context.cluster, path)]
    if not history["Points"]:
        return [{"kind": "empty", "text": _NOTHING}]
    points = [(seconds_of(point["Time"]), point) for point in history["Points"]]
    events = [_Event(number, seconds_of(mark["Time"]), mark) for number, mark in enumerate(history["Marks"])]
    hours = context.page.query.get("hours", "")
    if hours not in _HOURS:
        hours = _HOURS[-1]
    end = context.now // _MINUTE * _MINUTE + _MINUTE
    first = min([points[0][0], *(event.at for event in events)])
    start = max(end - int(hours) * 60 * _MINUTE, first - _MINUTE)
    shown = [event for event in events if event.at >= start]
    plots: View = {
        "kind": "day",
        "start": start,
        "end": end,
        "ranges": [{"text": f"{n} h", "to": context.page.link(hours=n), "current": n == hours} for n in _HOURS],
        "items": list(_plots([(at, point) for at, point in points if at >= start])),
        "marks": [{"at": event.at, "text": event.mark["Text"], "alert": event.mark["Alert"]} for event in shown],
    }
    return [plots, _events_table(context, shown, points)]


def _plots(points: _Points) -> Iterator[View]:
    disks = sorted({disk for _, point in points for disk in point.get("Disks", ())})
    of_disks = (_Figure(f"Disk {disk}", partial(_share_of, disk), 100, "percent", limit=100) for disk in disks)
    for figure in (*_FIGURES, *of_disks):
        values = ((at, figure.read(point)) for at, point in points)
        series = [(at, round(value * figure.factor, 1)) for at, value in values if value is not None]
        if series:
            scale = {"unit": figure.unit, "least": figure.least, "limit": figure.limit}
            yield {"title": figure.title, "points": series, **scale}


def _share_of(disk: str, point: api.UsagePoint) -> float | None:
    return point.get("Disks", {}).get(disk)


def _events_table(context: Context, events: Sequence[_Event], points: _Points) -> View:
    changes = [event.at for event in events if not event.mark["Alert"]]
    columns: list[Column[_Event]] = [
        Column("Time", lambda event: moment(event.at)),
        Column("Response time", lambda event: _comparison(event, changes, points), is_minor=True),
        Column("Event", lambda event: cell(event.mark["Text"], tone="bad" if event.mark["Alert"] else "")),
    ]
    title, empty = "Releases and alerts", "None in this time."
    return table(context.page, columns, events[::-1], lambda event: str(event.number), title=title, empty=empty)


def _comparison(event: _Event, changes: Sequence[float], points: _Points) -> Cell:
    """Return the mean response times before and after a change, as far as the neighbouring `changes`."""
    if event.mark["Alert"]:
        return ""
    start = max([event.at - _COMPARED, *(at for at in changes if at < event.at)])
    end = min([event.at + _COMPARED, *(at for at in changes if at > event.at)])
    before = _mean_latency(points, start, event.at)
    after = _mean_latency(points, event.at, end)
    means = {"before": before, "after": after}
    text = ", ".join(f"{1000 * mean:,.0f} ms {word}" for word, mean in means.items() if mean is not None)
    is_slower = before is not None and after is not None and after > 2 * before + _NOISE
    return cell(text, tone="bad" if is_slower else "")


def _mean_latency(points: _Points, start: float, end: float) -> float | None:
    """Return the mean over the requests of the whole minutes between two times; None if there were none."""
    inside = [point for at, point in points if start <= at <= end - _MINUTE and "Latency" in point]
    requests = sum(point["Requests"] for point in inside)
    if not requests:
        return None
    return sum(point["Latency"] * point["Requests"] for point in inside) / requests
