"""Cells and plots with CPU and memory."""

from collections.abc import Callable, Mapping, Sequence
from typing import Literal

from core.units import format_size
from pyswarm.common import api
from pyswarm.dashboard.views.parts import Cell, Column, View

_Figures = api.ServiceUsage | api.TaskUsage | api.NodeUsage
_Metric = Literal["CPU", "Memory"]
_METRICS: Sequence[_Metric] = ("CPU", "Memory")
_LEAST = {"CPU": 0.08, "Memory": 1 << 20}
"""A plot has room for at least this value, in CPUs or bytes."""


def show_size(size: int) -> str:
    """Return a size with three digits and a space before its unit, such as `1.21 GiB`."""
    text = format_size(size)
    unit = text.lstrip("0123456789.e+")
    number = float(text.removesuffix(unit))
    return f"{number:.3g} {unit}" if number < 100 else f"{number:.0f} {unit}"


def usage_columns[T](figures: Mapping[str, _Figures], key: Callable[[T], str]) -> list[Column[T]]:
    """Return the columns CPU and Memory. `figures` maps the IDs that `key` returns to entries of `/pyswarm/stats`.

    The plots of a column have room for the largest of the figures, so that users can compare the rows.
    """

    def column(name: _Metric) -> Column[T]:
        largest = max((found[name] for found in figures.values()), default=0)

        def order(item: T) -> float:
            return found[name] if (found := figures.get(key(item))) else 0

        def show(item: T) -> Cell:
            found = figures.get(key(item))
            return _plotted(found, name, key(item), largest) if found else ""

        return Column(name, show, order, is_number=True, is_minor=True)

    return list(map(column, _METRICS))


def plots(figures: _Figures | None, key: str, first: Sequence[View] = ()) -> list[View]:
    """Return a part with the plots `first`, and those of one object's CPU and memory; no part if there are none."""
    items = [*first, *({"title": name, **_plotted(figures, name, key)} for name in _METRICS if figures)]
    return [{"kind": "plots", "items": items}] if items else []


def _plotted(figures: _Figures, name: _Metric, key: str, largest: float = 0) -> View:
    """Return a cell with a plot. The cell's `plot` is the key with which the browser stores earlier values.

    The top of the plot is the cell's `limit`. Without a limit, the browser chooses a round value above `least`.
    """
    shown = _cpu(figures) if name == "CPU" else _memory(figures)
    if not shown["limit"]:
        shown["least"] = max(largest, _LEAST[name]) * (100 if name == "CPU" else 1)
    return {**shown, "plot": f"{name} {key}"}


def _cpu(figures: _Figures) -> View:
    """Return the share of a node's CPUs. For tasks, return the percentage of one CPU, as `docker stats` does."""
    percent = 100 * figures["CPU"] / figures["CPUs"] if "CPUs" in figures else 100 * figures["CPU"]
    text = f"{percent:.0f} %" if percent >= 10 else f"{percent:.1f} %"
    return {"text": text, "value": percent, "unit": "percent", "limit": 100 if "CPUs" in figures else 0}


def _memory(figures: _Figures) -> View:
    limit = figures["MemoryTotal"] if "MemoryTotal" in figures else figures.get("MemoryLimit", 0)
    text = show_size(figures["Memory"]) + (f" of {show_size(limit)}" if limit else "")
    return {"text": text, "value": figures["Memory"], "unit": "bytes", "limit": limit}
