"""The labels with which a service asks for nodes that have the sources of its bind mounts.

They are labels of the service, not fields of its tasks. So they restart no task.
"""

from collections.abc import Collection, Mapping
from typing import NamedTuple

from core.errors import InvalidArgument
from core.settings.socket_mounts import normal_path

PREFIX = "pyswarm.path."
"""The rest of the label's key is the source of a bind mount."""
SHARED = "pyswarm.shared-paths"
"""A label with the targets of bind mounts whose sources have the same data on all nodes that have them."""
MAX_PATHS = 1_000
"""The maximum number of paths that the nodes check."""

_EVERYWHERE = ("/", "/etc", "/etc/localtime", "/run", "/run/docker.sock", "/tmp", "/var/log", "/dev")  # noqa: S108
_EVERYWHERE_BELOW = ("/proc/", "/sys/", "/run/pyswarm/", "/var/lib/docker/")
_NO_DATA_BELOW = ("/dev/", "/run/", "/etc/timezone/", "/lib/modules/", "/usr/lib/modules/")
_NEVER_CREATED_BELOW = ("/dev/", "/run/", "/etc/timezone/")


class PathOptions(NamedTuple):
    """The value of a label with PREFIX."""

    in_project: bool = False
    """Whether the path belongs to the project, so that all services mean one folder by it."""
    creates: bool = False
    """Whether a folder is created if no node has the path."""
    node_id: str = ""
    """The node from which the project was deployed."""

    def __str__(self) -> str:
        words = ["project"] * self.in_project + ["create"] * self.creates
        return ",".join([*words, f"node={self.node_id}"] if self.node_id else words)


def parse_options(text: str) -> PathOptions:
    """Parse a text such as `project,create,node=ID`. Other words are ignored."""
    words = dict(word.partition("=")[::2] for word in _items(text))
    return PathOptions("project" in words, "create" in words, words.get("node", ""))


def shared_targets(labels: Mapping[str, str]) -> list[str]:
    return [normal_path(target) for target in _items(labels.get(SHARED, ""))]


def check_labels(labels: Mapping[str, str], targets: Collection[str]) -> None:
    """Raise InvalidArgument for a wrong label about paths. `targets` are those of the service's bind mounts."""
    for key, value in labels.items():
        if key.startswith(PREFIX + "/") and not set(_items(value)) <= set(_items(str(parse_options(value)))):
            raise InvalidArgument(f"invalid label {key}={value!r}: use any of project, create and node=ID, with commas")
    if unknown := set(shared_targets(labels)) - set(map(normal_path, targets)):
        raise InvalidArgument(
            f"invalid label {SHARED}: the service has no bind mount at {min(unknown)}. List paths in the container, "
            "with commas"
        )


def bound_path(driver_options: Mapping[str, str]) -> str:
    """Return the path on the node that a volume with `o: bind` mounts; empty for other volumes."""
    is_bind = not {"bind", "rbind"}.isdisjoint(_items(driver_options.get("o", "")))
    return driver_options.get("device", "") if is_bind else ""


def is_everywhere(path: str) -> bool:
    """Return whether every node has its own version of the path, so that no check is necessary."""
    return normal_path(path) in _EVERYWHERE or _is_below(path, _EVERYWHERE_BELOW)


def holds_data(path: str) -> bool:
    """Return False for the system's own paths, such as devices and sockets."""
    return not _is_below(path, _NO_DATA_BELOW)


def is_data(path: str) -> bool:
    """Return whether the path can hold an application's data, which other nodes lack."""
    return holds_data(path) and not is_everywhere(path)


def may_be_created(path: str) -> bool:
    """Return False where a folder would take the place of a device, a socket or a file of the system."""
    return not _is_below(path, _NEVER_CREATED_BELOW)


def _is_below(path: str, folders: tuple[str, ...]) -> bool:
    return f"{normal_path(path)}/".startswith(folders)


def _items(text: str) -> list[str]:
    return [item for word in text.split(",") if (item := word.strip())]
