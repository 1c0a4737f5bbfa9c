"""The page of labels: labels_page.md, with the tables of the families in core/settings/."""

from collections.abc import Iterator
from pathlib import Path
from string import Template
from typing import Any

from core.settings import outliers, quorum, ready, updates, volumes, zones
from core.settings.label_families import Family, Setting
from pyswarm.client.inputs.families import FAMILIES, WITH_FLAGS
from scripts.reference.markdown import code, table


def blocks() -> Iterator[str]:
    of_services = (
        (code(row.label), code(f"--{row.flag}") if family in WITH_FLAGS else "", code(f"{family.key}.{key}"))
        for family in FAMILIES
        for key, row in family.settings.items()
    )
    yield Template(Path(__file__).with_name("labels_page.md").read_text().strip()).substitute(
        services=table(("label", "flag", "compose key"), of_services),
        outliers=_table(outliers.FAMILY),
        quorum=_table(quorum.FAMILY),
        ready=_table(ready.FAMILY),
        updates=_table(updates.FAMILY),
        volumes=_table(volumes.FAMILY),
        zones=_table(zones.FAMILY),
    )


def _table(family: Family[Any]) -> str:
    rows = ((code(row.label), _values(row), _effect(row)) for row in family.settings.values())
    return table(("label", "value", "effect"), rows)


def _values(row: Setting) -> str:
    choices = row.form or "true|false"
    values = row.values or (code(*choices.split("|")) if "|" in choices else row.form)
    return values + (f"; by default {code(row.default)}" if row.default else "")


def _effect(row: Setting) -> str:
    """Return the setting's help, or a link to the flag that has it."""
    if row.form and row.label.startswith(volumes.PREFIX):
        return f"[`--{row.label.removeprefix(volumes.PREFIX)}`](commands.md#volume-update-volume)"
    return row.help
