"""The page of labels: labels_page.md, with the tables of the families in core/settings/."""

from collections.abc import Callable, Iterator
from pathlib import Path
from string import Template
from typing import Any

from core.settings import ready, routes, volumes
from core.settings.label_families import Family, Setting
from pyswarm.client.inputs.families import AUTOSCALE, CANARY, CRON, SIDECAR
from scripts.reference.markdown import code, table

_Column = Callable[[str, Setting], str]
"""Returns the cell for a setting and its key."""


def blocks() -> Iterator[str]:
    of_services = {"canary": CANARY, "cron": CRON, "autoscale": AUTOSCALE, "sidecars": SIDECAR}
    yield Template(Path(__file__).with_name("labels_page.md").read_text().strip()).substitute(
        {name: _service_table(family) for name, family in of_services.items()},
        routes=code(*routes.SETTINGS),
        ready=_table(ready.FAMILY, _DESCRIPTION),
        volumes=_table(volumes.FAMILY, {"flag": _volume_flag, **_DESCRIPTION}),
    )


def _service_table(family: Family[Any]) -> str:
    """Return the names and values of the labels. Their flags describe their effects."""
    names: dict[str, _Column] = {
        "flag": lambda _, row: code(f"--{row.flag}"),
        f"in `{family.key}`": lambda key, _: code(key),
    }
    return _table(family, {**names, "value": _values})


def _table(family: Family[Any], columns: dict[str, _Column]) -> str:
    rows = ((code(row.label), *(cell(key, row) for cell in columns.values())) for key, row in family.settings.items())
    return table(("label", *columns), rows)


def _volume_flag(_: str, row: Setting) -> str:
    return row.form and code(f"--{row.label.removeprefix(volumes.PREFIX)}")


def _values(_: str, row: Setting) -> str:
    choices = row.form or "true|false"
    return row.values or (code(*choices.split("|")) if "|" in choices else row.form)


_DESCRIPTION: dict[str, _Column] = {
    "value": _values,
    "default": lambda _, row: code(row.default) if row.default else "",
    "effect": lambda _, row: row.help,
}
