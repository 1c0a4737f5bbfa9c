"""The changes that each stack of the gallery meets, and the files of a stack before and after them."""

import hashlib
import re
import shutil
from pathlib import Path
from typing import NamedTuple

import yaml

from tests.e2e.gallery.stacks import CORRUPT_INDEX, MISSING_MODULE, Bug, Edit, Stack

_PROJECT = Path(__file__).parent / "project"
_MISSING_TABLE = "the table coupons does not exist"


class Source(NamedTuple):
    """A state of a stack's files."""

    version: str
    is_renamed: bool = False
    has_cache: bool = True
    """A version with the service `cache` needs it for each order."""
    bug: Bug | None = None
    migration: str = "echo the schema is up to date"


OLD, NEW = Source("v1"), Source("v2")


class Change(NamedTuple):
    name: str
    target: Source
    command: tuple[str, ...] = ("deploy", "--resolve-image=never")
    history: tuple[Source, ...] = (OLD,)
    """What is deployed before the visitor comes."""
    cause: str = ""
    """A pattern that the output of a bad release must have. It is empty for a good release."""
    reaches_clients: bool = False
    """Whether the bug may show only after the switch, so that requests fail until the revert."""


_PRUNE = ("deploy", "--resolve-image=never", "--prune")
_FAILING_MIGRATION = Source("v2", is_renamed=True, has_cache=False, migration=f"echo {_MISSING_TABLE} >&2; exit 1")

CODE_CHANGE = Change("code", NEW)
CHANGES = (
    CODE_CHANGE,
    Change("rename", Source("v2", is_renamed=True), _PRUNE),
    Change("removal", Source("v2", has_cache=False), _PRUNE),
    Change("rollback", OLD, ("rollback",), history=(OLD, NEW)),
    Change("early_crash", Source("v2", bug=Bug.CRASH), cause=MISSING_MODULE),
    Change("late_crash", Source("v2", bug=Bug.LATE_CRASH), cause=CORRUPT_INDEX, reaches_clients=True),
    Change("errors", Source("v2", bug=Bug.ERRORS), cause=r"\b5(00|xx)\b", reaches_clients=True),
    Change("migration", _FAILING_MIGRATION, _PRUNE, cause=_MISSING_TABLE),
)


def write(stack: Stack, source: Source, folder: Path) -> set[str]:
    """Replace `folder` with the stack's files in the state `source`. Return the names of its services."""
    shutil.rmtree(folder, ignore_errors=True)
    shutil.copytree(_PROJECT, folder)
    compose_file = (folder / f"{stack.name}.yaml").rename(folder / "compose.yaml")
    application = folder / stack.application
    (application / "version").write_text(source.version)
    (application / "migrate.sh").write_text(source.migration)
    _bundle_script(application / "assets", source.version)
    if source.bug:
        _apply(stack.bugs[source.bug], application)
    if source.is_renamed:
        _rename(stack.serving[0], [compose_file, *folder.glob("*/site.conf")])
    if not source.has_cache:
        _remove_cache(compose_file)
    return set(yaml.safe_load(compose_file.read_text())["services"])


def _bundle_script(assets: Path, version: str) -> None:
    """Write a script whose name has the hash of its content, as a bundler does."""
    script = f"// {version}\n"
    assets.mkdir()
    (assets / f"app.{hashlib.sha256(script.encode()).hexdigest()[:8]}.js").write_text(script)


def _apply(edit: Edit, application: Path) -> None:
    file = application / edit.file
    if edit.replaces:
        file.write_text(file.read_text().replace(edit.replaces, edit.text))
    else:
        file.write_text(f"{file.read_text()}{edit.text}\n")


def _rename(service: str, files: list[Path]) -> None:
    for file in files:
        file.write_text(re.sub(rf"\b{service}\b", f"{service}2", file.read_text()))


def _remove_cache(compose_file: Path) -> None:
    document = yaml.safe_load(compose_file.read_text())
    del document["services"]["cache"]
    for service in document["services"].values():
        if "cache" in service.get("depends_on", ()):
            del service["depends_on"]["cache"]
            del service["environment"]["CACHE_HOST"]
    compose_file.write_text(yaml.safe_dump(document))
