"""The label and the messages for containers that mount the Docker Engine's socket or a socket of pyswarm."""

import posixpath
from collections.abc import Iterable, Mapping

LABEL = "pyswarm.docker-socket"
"""A container label that selects what a mount of the engine's socket leads to."""
CLUSTER, ENGINE = "cluster", "engine"
"""The values of LABEL. The default is CLUSTER."""
_ENGINE_SOCKET = "/run/docker.sock"
_API_SOCKET = "/run/pyswarm/pyswarm.sock"
_DISCOVERY_SOCKET = "/run/pyswarm/discovery.sock"


def wants_engine(labels: Mapping[str, str]) -> bool:
    """Return whether a task with these container labels gets the engine's own socket."""
    return labels.get(LABEL) == ENGINE


def is_engine_socket(path: str) -> bool:
    return normal_path(path) == _ENGINE_SOCKET


def normal_path(path: str) -> str:
    """Return an absolute path without `.`, `..` and the symbolic link /var/run."""
    normal = posixpath.normpath("/" + path.lstrip("/"))
    return normal.removeprefix("/var") if f"{normal}/".startswith("/var/run/") else normal


def service_notes(name: str, labels: Mapping[str, str], sources: Iterable[str]) -> list[str]:
    """Return what a service's tasks get through their mounts. `sources` are the host paths of its bind mounts."""
    if wants_engine(labels):
        return []
    written = {normal_path(source): source for source in sources}
    if source := written.get(_ENGINE_SOCKET):
        return [
            f"service {name} mounts {source}: its tasks get pyswarm's API there. On a manager, they control the whole "
            f"cluster, even if the mount is read-only. If they only list services and tasks, use {_DISCOVERY_SOCKET} "
            f"as the source. For the node's Docker Engine, set the container label {LABEL}={ENGINE}"
        ]
    if source := written.get("/run"):
        return [
            f"service {name} mounts the folder {source}: docker.sock in it is the node's Docker Engine, which does not "
            f"know the cluster. For pyswarm's API, mount the file {_ENGINE_SOCKET}. To hide this note, set the "
            f"container label {LABEL}={ENGINE}"
        ]
    return []


def container_warnings(labels: Mapping[str, str], sources: Iterable[str]) -> list[str]:
    """Return the warnings for a container without a service. pyswarm does not change the mounts of such a container."""
    warnings = []
    for source in sources:
        path = normal_path(source)
        if path == _ENGINE_SOCKET and not wants_engine(labels):
            warnings.append(
                f"{source} is the node's Docker Engine, which does not know the cluster. Only the tasks of a service "
                f"get pyswarm's API there. To hide this warning, set the label {LABEL}={ENGINE}"
            )
        elif path in (_API_SOCKET, _DISCOVERY_SOCKET):
            warnings.append(
                f"the mounted {source} stops working when pyswarm's daemon restarts. Run the container as a service, "
                "which keeps its socket"
            )
    return warnings
