"""Paths on the nodes that services mount. Times are nanoseconds since the epoch."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import IntEnum


class PathKind(IntEnum):
    MISSING = 0
    EMPTY = 1
    """A folder or a regular file without content."""
    CONTENT = 2
    UNKNOWN = 3
    """The node cannot read or create the path."""


@dataclass(frozen=True, slots=True)
class PathState:
    """What a node has found at a path."""

    path_id: str = ""
    since: int = 0
    """From the order. A state that belongs to an earlier order does not count."""
    kind: PathKind = PathKind.MISSING
    is_folder: bool = False
    is_network: bool = False
    """Whether the path is on a type of filesystem that several machines can mount."""
    device: int = 0
    """Identifies the filesystem and the running kernel."""
    inode: int = 0
    error: str = ""

    @property
    def exists(self) -> bool:
        return self.kind in (PathKind.EMPTY, PathKind.CONTENT)


@dataclass(frozen=True, slots=True)
class PathOrder:
    """A path that a node must check and report."""

    path_id: str = ""
    since: int = 0
    path: str = ""
    creates: bool = False
    """Whether the node must create a folder if the path is missing."""


@dataclass(frozen=True, slots=True)
class HostPathSpec:
    name: str = ""
    """The absolute path."""
    labels: Mapping[str, str] = field(default_factory=dict)
    node: str = ""
    """The node that a user has chosen as the home, if any."""
    creates: bool = False
    """Whether the user allows an empty folder on that node."""
