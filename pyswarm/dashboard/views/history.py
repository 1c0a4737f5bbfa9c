"""What happened to a service or to one of its tasks."""

from collections.abc import Sequence

from pyswarm.client.formatting import seconds_of
from pyswarm.dashboard.cluster import Json
from pyswarm.dashboard.views.parts import Column, Context, age, table


def history_of(service_id: str) -> str:
    """Return the path of a service's history in the API."""
    return f"/pyswarm/services/{service_id}/history"


def events_table(context: Context, events: Sequence[Json], title: str) -> Json:
    """Return a table of events, the newest first."""
    numbered = list(enumerate(events))[::-1]
    return table(
        context.page, _COLUMNS, numbered, lambda item: str(item[0]), title=title, empty="Nothing happened in this time."
    )


_COLUMNS: list[Column[tuple[int, Json]]] = [
    Column("Ago", lambda item: age(seconds_of(item[1]["LastTime"]))),
    Column("Event", lambda item: item[1]["Event"]),
    Column("Details", lambda item: item[1]["Details"]),
]
