"""Cells and plots with CPU and memory."""

from collections.abc import Callable, Mapping
from typing import TypeVar

from core.units import format_size
from pyswarm.dashboard.cluster import Json
from pyswarm.dashboard.views.parts import Column

T = TypeVar("T")
_LEAST = {"CPU": 0.1, "Memory": 1 << 20}
"""The top of a plot stands for at least this value, in CPUs or bytes."""


def show_size(size: int) -> str:
    """Return a size with three digits and a space before its unit, such as `1.21 GiB`."""
    text = format_size(size)
    unit = text.lstrip("0123456789.e+")
    number = float(text.removesuffix(unit))
    return f"{number:.3g} {unit}" if number < 100 else f"{number:.0f} {unit}"


def usage_columns(figures: Mapping[str, Json], key: Callable[[T], str]) -> list[Column[T]]:
    """Return the columns CPU and Memory. `figures` maps the IDs that `key` returns to entries of `/pyswarm/stats`."""

    def column(title: str, name: str) -> Column[T]:
        def order(item: T) -> float:
            return float(figures.get(key(item), {}).get(name, 0))

        def show(item: T) -> Json:
            found = figures.get(key(item))
            return _plotted(found, name, key(item)) if found else ""

        return Column(title, show, order, is_number=True, is_minor=True)

    return [column("CPU", "CPU"), column("Memory", "Memory")]


def plots(figures: Json, key: str) -> list[Json]:
    """Return the plots of one object's CPU and memory, or an empty list if there are no figures."""
    if not figures:
        return []
    return [{"kind": "plots", "items": [{"title": name, **_plotted(figures, name, key)} for name in ("CPU", "Memory")]}]


def _plotted(figures: Json, name: str, key: str) -> Json:
    """Return a cell with a small plot. The cell's `plot` is the key with which the browser stores earlier values."""
    text = _show_cpu(figures) if name == "CPU" else _show_memory(figures)
    return {"text": text, "plot": f"{name} {key}", "value": figures[name], "least": _LEAST[name]}


def _show_cpu(figures: Json) -> str:
    """Return the share of a node's CPUs. For tasks, return the percentage of one CPU, as `docker stats` does."""
    percent = 100 * figures["CPU"] / figures.get("CPUs", 1)
    return f"{percent:.0f} %" if percent >= 10 else f"{percent:.1f} %"


def _show_memory(figures: Json) -> str:
    limit = figures.get("MemoryLimit") or figures.get("MemoryTotal")
    return show_size(figures["Memory"]) + (f" of {show_size(limit)}" if limit else "")
