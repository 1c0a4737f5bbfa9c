"""Classifies the bind mounts of a stack."""

from typing import NamedTuple

from pyswarm.client.compose.load import Stack
from pyswarm.client.compose.names import scoped
from pyswarm.client.compose.normal import SHORT_FORM
from pyswarm.client.compose.relative_paths import PROJECT_PATH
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
    section: Section
    """The mount in the file, for errors that name its line."""

    def plan_line(self, meaning: str) -> str:
        """Return the line with which `stack plan` says what the mount means."""
        return f"service {self.service} mounts {self.source} at {self.target}: {meaning}"


def bind_mounts(stack: Stack, name: str) -> list[Bind]:
    """Return the bind mounts of all services of the stack called `name`."""
    return [
        Bind(
            scoped(name, key),
            volume.text("source"),
            volume.text("target"),
            bool(volume.flag("read_only")),
            bool(volume.flag(PROJECT_PATH)),
            bool(volume.flag(SHORT_FORM) or volume.section("bind").flag("create_host_path")),
            volume,
        )
        for key, service in stack.services.items()
        for volume in Section(service, f"services.{key}").sections("volumes")
        if volume.text("type") == "bind"
    ]
