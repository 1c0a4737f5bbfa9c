"""What happened to a service or to one of its tasks."""

from collections.abc import Sequence

from pyswarm.client.connection import ApiPath
from pyswarm.client.formatting import seconds_of
from pyswarm.common import api
from pyswarm.dashboard.views.parts import Column, Context, View, age, table
from pyswarm.dashboard.views.reasons import marked_up


def history_of(service_id: str) -> ApiPath[api.History]:
    """Return the path of a service's history in the API."""
    return ApiPath(f"/pyswarm/services/{service_id}/history")


def events_table(context: Context, events: Sequence[api.HistoryEntry], title: str) -> View:
    """Return a table of events, the newest first."""
    numbered = list(enumerate(events))[::-1]
    return table(
        context.page, _COLUMNS, numbered, lambda item: str(item[0]), title=title, empty="Nothing happened in this time."
    )


_COLUMNS: list[Column[tuple[int, api.HistoryEntry]]] = [
    Column("Ago", lambda item: age(seconds_of(item[1]["LastTime"]))),
    Column("Event", lambda item: item[1]["Event"]),
    Column("Details", lambda item: marked_up(item[1]["Details"])),
]
