"""Classifies the bind mounts of a stack."""

import os
from collections.abc import Iterable
from typing import NamedTuple

from core.words import shortened
from pyswarm.client.compose.load import Stack
from pyswarm.client.compose.names import service_name
from pyswarm.client.compose.normal import SHORT_FORM
from pyswarm.client.compose.relative_paths import HOME_PATH, PROJECT_PATH, absolute
from pyswarm.client.compose.section import Section


class Bind(NamedTuple):
    """A bind mount of a service."""

    service: str
    """The service's name in the cluster."""
    source: str
    """An absolute path."""
    target: str
    read_only: bool
    in_project: bool
    """Whether the file wrote the source with `./`, `../` or `~`. All other sources mean a path on a node."""
    creates: bool
    """Whether Compose would create the source as a folder if it is missing."""
    path: str
    """A path of the project in its shortest form, such as `./data`, `../data` or `~/data`; else `source`."""
    section: Section
    """The mount in the file, for errors that name its line."""


def bind_mounts(stack: Stack, name: str) -> list[Bind]:
    """Return the bind mounts of all services of the stack called `name`."""
    return [
        Bind(
            service_name(name, key),
            volume.text("source"),
            volume.text("target"),
            bool(volume.flag("read_only")),
            bool(volume.flag(PROJECT_PATH)),
            bool(volume.flag(SHORT_FORM) or volume.section("bind").flag("create_host_path")),
            _path(volume, stack),
            volume,
        )
        for key, service in stack.services.items()
        for volume in Section(service, f"services.{key}").sections("volumes")
        if volume.text("type") == "bind"
    ]


def subject(services: Iterable[str]) -> str:
    """Return the beginning of a line with which `stack plan` says what mounts mean."""
    names = list(dict.fromkeys(services))
    return f"service {names[0]} mounts" if len(names) == 1 else f"services {shortened(', '.join(names), 80)} mount"


def _path(volume: Section, stack: Stack) -> str:
    source = volume.text("source")
    if not volume.flag(PROJECT_PATH):
        return source
    start = "~" if volume.flag(HOME_PATH) else "."
    path = os.path.relpath(source, absolute(start, stack.folder, stack.variables))
    if path == ".":
        return start
    return path if start == "." and path.partition("/")[0] == ".." else f"{start}/{path}"
