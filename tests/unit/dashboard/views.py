"""Builds the dashboard's views, and reads their texts and tables."""

from typing import Any

from pyswarm.dashboard.cluster import Cluster
from pyswarm.dashboard.views.pages import read_page, view_of
from pyswarm.dashboard.views.parts import Context
from tests.support.data.dashboard_data import NOW

Json = Any


def view(found: Cluster, address: str, **fields: Json) -> Json:
    return view_of(Context(read_page(address), found, NOW, **fields))


def texts(shown: Json) -> str:
    """Return all texts of a view or of a part of it."""
    if isinstance(shown, dict):
        return " ".join(map(texts, shown.values()))
    return " ".join(map(texts, shown)) if isinstance(shown, list) else str(shown)


def rows(shown: Json, title: str = "") -> dict[str, Json]:
    """Return the rows of the table `title` by the text of their first cell. The keys of a row are the columns."""
    (table,) = (part for part in shown["parts"] if part["kind"] == "table" and part["title"] == title)
    names = [column["title"] for column in table["columns"]]
    return {_first(row): dict(zip(names, row["cells"], strict=True)) for row in table["rows"]}


def _first(row: Json) -> str:
    first = row["cells"][0]
    return first if isinstance(first, str) else first["text"]


def problems(shown: Json) -> dict[str, Json]:
    """Return the items under "Needs attention" by their names; the page's own object has an empty name."""
    parts = (inner for part in shown["parts"] for inner in part.get("parts", [part]))
    items = (item for part in parts if part["kind"] == "problems" for item in part["items"])
    return {item["title"] and item["title"]["text"]: item for item in items}
