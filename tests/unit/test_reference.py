"""The pages in docs/reference/ agree with the code."""

import re

import click
import pytest

from core.settings import outliers, proxy_protocol, quorum, ready, routes, socket_mounts, updates, volumes
from manager.rules.update_order import ORDERED
from pyswarm.cli.main import cli
from pyswarm.client.compose.keys import rows
from pyswarm.client.inputs.families import FAMILIES
from scripts.debian.man_pages import contexts
from scripts.reference import compose
from scripts.reference.__main__ import FOLDER, PAGES, page

ROOT = FOLDER.parents[1]
NO_LABELS = {"pyswarm.internal", "pyswarm.invalid", "pyswarm.service"}
"""Constants that look like labels: two DNS domains and a systemd unit."""


@pytest.mark.parametrize("name", PAGES)
def test_generated_page_is_current(name: str) -> None:
    is_current = (FOLDER / name).read_text() == page(name)  # keeps whole pages out of the error
    assert is_current, f"docs/reference/{name} is outdated: run scripts/generate and commit the result"


def test_every_key_of_the_schema_has_a_treatment() -> None:
    keys, found = set(rows()), compose.treatments()
    assert {"services.*.volumes.bind.selinux", "networks.*.ipam.options", "services.*.ulimits.*.hard"} <= keys
    whole = tuple(f"{path}." for path, (treatment, _) in found.items() if treatment != "used")
    assert [key for key in keys if key not in found and not key.startswith(whole)] == []
    assert {"services.*.x-routes", *(f"services.*.{family.key}" for family in FAMILIES)} <= keys, "add it to keys.toml"
    assert found.keys() - keys == set()


def test_each_nested_key_of_pyswarm_is_described() -> None:
    assert [key for key in routes.SETTINGS if f"\n| `{key}` |" not in (FOLDER / "routes.md").read_text()] == []
    labels = (FOLDER / "labels.md").read_text()
    assert [key for family in FAMILIES for key in family.settings if f"`{family.key}.{key}`" not in labels] == []


def test_each_command_has_a_section_with_all_its_flags() -> None:
    sections = re.split(r"\n###? `", (FOLDER / "commands.md").read_text())[1:]
    commands = dict.fromkeys(ctx.command for ctx in contexts(cli, "pyswarm"))
    for command, section in zip(commands, sections, strict=True):
        shown = set(re.findall(r"--[\w-]+", section))
        flags = (param.opts for param in command.params if isinstance(param, click.Option) and not param.hidden)
        assert [names for names in flags if not shown.intersection(names)] == [], section


def test_each_metric_is_listed_once() -> None:
    names = re.findall(r"^\| `(\w+)", (FOLDER / "metrics.md").read_text(), re.MULTILINE)
    assert "swarm_team_quota" in names
    assert [name for name in names if names.count(name) > 1] == []


def test_flags_on_the_compose_page_exist() -> None:
    def flags(name: str) -> set[str]:
        return set(re.findall(r"--[a-z][a-z0-9-]+", (FOLDER / name).read_text()))

    assert flags("compose.md") - flags("commands.md") == set()


def test_page_of_labels_has_exactly_the_labels_of_the_code() -> None:
    packages = ("core", "ingress", "manager", "pyswarm", "worker")
    source = "".join(path.read_text() for package in packages for path in (ROOT / package).rglob("*.py"))
    labels = set(re.findall(r'"((?:io\.pyswarm|com\.docker)\.[\w.-]*\w)"', source))
    labels |= set(re.findall(r'^\w+ = "(pyswarm\.[\w-]+)"$', source, re.MULTILINE)) - NO_LABELS
    labels |= {value for value in vars(volumes).values() if isinstance(value, str) and value.startswith(volumes.PREFIX)}
    assert {ORDERED, proxy_protocol.LABEL, socket_mounts.LABEL, volumes.BACKUP} <= labels
    shown = re.findall(r"`((?:io\.pyswarm|com\.docker|pyswarm)\.[\w.-]*\w)`", (FOLDER / "labels.md").read_text())
    labels |= {
        row.label
        for family in (*FAMILIES, outliers.FAMILY, quorum.FAMILY, ready.FAMILY, updates.FAMILY)
        for row in family.settings.values()
    }
    assert set(shown) == labels - {volumes.PREFIX} | {f"{routes.PREFIX}NAME.KEY"}
