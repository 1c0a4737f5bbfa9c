"""The parts of which views consist: cells, tables, facts and links."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Literal, Protocol, Self
from urllib.parse import quote, urlencode

from pyswarm.dashboard.cluster import Cluster
from pyswarm.dashboard.usage import NO_USAGE, Usage

Tone = Literal["", "good", "busy", "bad", "idle"]
"""What a state means for the user. The browser shows each tone as a colour and a shape."""
View = dict[str, object]
"""A page or a part of it, as JSON for the browser."""
Cell = str | View
PAGE_ROWS = 100


@dataclass(frozen=True)
class Page:
    """The address of a page of the dashboard, such as `/service/web/logs?sort=node`."""

    path: tuple[str, ...] = ()
    query: Mapping[str, str] = field(default_factory=dict)

    def link(self, **changes: str) -> str:
        """Return the address of this page with changed parameters. An empty value removes a parameter."""
        query = {key: value for key, value in {**self.query, **changes}.items() if value}
        return link(*self.path) + (f"?{urlencode(query)}" if query else "")


@dataclass(frozen=True)
class Context:
    """All that a view depends on."""

    page: Page
    cluster: Cluster
    now: float
    """In seconds since 1970."""
    usage: Usage = NO_USAGE
    is_read_only: bool = False

    def has_buttons(self, name: str = "") -> bool:
        """Return whether the user can change the stack, or its object, with this name. Nodes have no name here."""
        return not self.is_read_only and self.cluster.may_change(name)


class Sortable(Protocol):
    def __lt__(self, other: Self, /) -> bool: ...


@dataclass(frozen=True)
class Column[T]:
    title: str
    show: Callable[[T], Cell]
    """Returns the cell of an item: a text, or the result of `cell`."""
    order: Callable[[T], Sortable] | None = None
    """Returns the value by which the column sorts the items. Without it, users cannot sort by the column."""
    is_number: bool = False
    is_minor: bool = False
    """Whether the column is left out if all its cells are empty."""
    is_long: bool = False
    """Whether long texts of the column may be wrapped. The last column is always wrapped."""


def views_in(view: View, key: str) -> list[View]:
    """Return the inner views under `key`, such as the `parts` of a page or the `rows` of a table."""
    return inner if isinstance(inner := view.get(key), list) else []


def link(*path: str) -> str:
    return "/" + "/".join(quote(part, safe="") for part in path)


def cell(text: str, *, to: str = "", tone: Tone = "", **more: object) -> View:
    """Return a cell with a link or a tone.

    `more` are further fields: `at` is a time that the browser shows as an age, and `command` a text to copy.
    `link` is a cell that follows the text. With `brief`, the text gets only one line.
    """
    return {"text": text, **{key: value for key, value in {"to": to, "tone": tone, **more}.items() if value}}


def age(seconds: float, tone: Tone = "") -> Cell:
    """Return a cell with the age of a time, given in seconds since 1970. For 0, return an empty text."""
    return cell("", at=seconds, tone=tone) if seconds > 0 else ""


def moment(seconds: float) -> Cell:
    """Return a cell with a date and time, which the browser shows in its time zone. For 0, return an empty text."""
    return cell("", moment=seconds) if seconds > 0 else ""


def facts(**values: object) -> list[View]:
    """Return labelled values for the heading of a page, without those that are empty."""
    return [
        {"label": label.replace("_", " "), "value": value}
        for label, value in values.items()
        if value and value != cell("")
    ]


def tabs(page: Page, base: Sequence[str], names: Mapping[str, str]) -> list[View]:
    """Return the links to the parts of a page. `names` maps the last part of each path to a title."""
    current = page.path[len(base)] if len(page.path) > len(base) else ""
    return [
        {"text": title, "to": link(*base, *filter(None, [name])), "current": name == current}
        for name, title in names.items()
    ]


def fold(key: str, summary: View, parts: Sequence[View]) -> View:
    """Return one line with the cell `summary`. A click on it shows the parts."""
    return {"kind": "fold", "key": key, "summary": summary, "parts": parts}


def missing(noun: str, name: str) -> View:
    """Return the view for an object that does not exist."""
    return {
        "title": name,
        "parts": [{"kind": "empty", "text": f"There is no {noun} {name}. It may have been removed."}],
    }


def unread(cluster: Cluster, path: str) -> View:
    """Return the part that replaces a missing response to GET `path`: the call's error, if it has failed."""
    if reason := cluster.failures.get(path):
        return {"kind": "text", "tone": "bad", "text": f"This cannot be read: {reason}"}
    return {"kind": "loading"}


def table[T](
    page: Page,
    columns: Sequence[Column[T]],
    items: Iterable[T],
    key: Callable[[T], str],
    *,
    title: str = "",
    empty: str = "",
) -> View:
    """Return one page of a table, without minor columns that are empty.

    `items` keep their order if the user sorts by no column.
    """
    rows, chosen = list(items), page.query.get("sort", "")
    name, descending = chosen.removeprefix("-"), chosen.startswith("-")
    order = next((column.order for column in columns if column.title.lower() == name), None)
    if order is not None:
        rows.sort(key=order, reverse=descending)
    start = _start(page, len(rows))
    shown = rows[start : start + PAGE_ROWS]
    cells = [[column.show(item) for item in shown] for column in columns]
    used = [
        number for number, column in enumerate(columns) if not column.is_minor or any(map(_has_text, cells[number]))
    ]
    return {
        "kind": "table",
        "title": title,
        "columns": [_heading(page, columns[n], name, descending) for n in used],
        "rows": [{"key": key(item), "cells": [cells[n][row] for n in used]} for row, item in enumerate(shown)],
        "empty": empty,
        **_pages(page, start, len(rows)),
    }


def _has_text(shown: Cell) -> bool:
    return bool(shown and shown != cell(""))


def _heading[T](page: Page, column: Column[T], chosen: str, descending: bool) -> View:
    name = column.title.lower()
    shown: View = {"title": column.title}
    if column.is_number:
        shown["number"] = True
    if column.is_long:
        shown["long"] = True
    if column.order is not None:
        # The first click on a column with numbers puts the largest numbers first.
        wanted = f"-{name}" if column.is_number != (name == chosen and descending == column.is_number) else name
        shown["to"] = page.link(sort=wanted, start="")
        if name == chosen:
            shown["sorted"] = "descending" if descending else "ascending"
    return shown


def _start(page: Page, count: int) -> int:
    """Return the number of the first row to show."""
    text = page.query.get("start", "")
    start = int(text) if text.isascii() and text.isdigit() and len(text) < 10 else 0
    return start // PAGE_ROWS * PAGE_ROWS if start < count else 0


def _pages(page: Page, start: int, count: int) -> View:
    """Return the links to the previous and next rows, if there are any."""
    if count <= PAGE_ROWS:
        return {}
    shown: View = {"range": f"{start + 1:,} to {min(start + PAGE_ROWS, count):,} of {count:,}"}
    if start:
        shown["previous"] = page.link(start=str(start - PAGE_ROWS) if start > PAGE_ROWS else "")
    if start + PAGE_ROWS < count:
        shown["next"] = page.link(start=str(start + PAGE_ROWS))
    return shown
