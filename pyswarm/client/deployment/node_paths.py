"""Labels the services whose bind mounts mean paths on the nodes, and says what each such mount means."""

import os
from collections.abc import Collection, Iterator, Mapping, Sequence
from shlex import quote
from typing import NamedTuple

from core.docker.project_files import PLACEHOLDERS
from core.settings.paths import (
    PREFIX,
    PathOptions,
    holds_data,
    is_everywhere,
    may_be_created,
    parse_options,
)
from core.settings.socket_mounts import normal_path
from core.words import shortened
from pyswarm.client.compose.binds import Bind, bind_mounts, subject
from pyswarm.client.compose.load import Stack
from pyswarm.client.compose.relative_paths import absolute
from pyswarm.client.connection import Client
from pyswarm.client.paths import stored_paths
from pyswarm.common import api


class OnNodes(NamedTuple):
    """Notes and warnings about the mounts that are paths on the nodes."""

    notes: list[str]
    """A line of `stack plan` for all mounts with the same meaning, unless a warning says it."""
    warnings: list[str]


def label_paths(
    client: Client,
    stack: Stack,
    name: str,
    services: Sequence[api.ServiceSpec],
    existing: Sequence[api.Service],
    leave: Collection[str],
) -> OnNodes:
    """Add a label to `services` for each bind mount whose source the nodes must check.

    `existing` are the cluster's services. Raises StackError if an empty folder would take the place of a mount's data,
    unless the mount's path is in `leave`.
    """
    binds = _checked_binds(bind_mounts(stack, name), services)
    left = {absolute(path, stack.folder, stack.variables) for path in leave}
    stored = stored_paths(client) if binds else None
    if stored is None:
        return OnNodes(notes=[], warnings=[])
    bodies = {service["Name"]: service for service in services}
    homes = {path["Path"]: path["Hostname"] for path in stored}
    earlier = dict(_earlier_sources(stored, existing))
    node_id = "" if client.is_remote else client.get("/info")["Swarm"]["NodeID"]

    by_meaning: dict[str, list[Bind]] = {}
    missing: list[Bind] = []
    for bind in binds:
        labels = bodies[bind.service]["Labels"]
        key = PREFIX + bind.source
        # An empty folder on a node must not take the place of files that only the client has.
        is_only_here = client.is_remote and holds_data(bind.source) and os.path.exists(bind.source)
        creates = bind.creates and may_be_created(bind.source) and not is_only_here
        home = homes.get(normal_path(bind.source), "")
        if creates and not home and bind.source not in left:
            _check_not_moved(bind, earlier.get((bind.service, bind.target), bind.source))
        other = parse_options(labels.get(key, ""))
        options = PathOptions(bind.in_project or other.in_project, creates or other.creates, node_id)
        labels[key] = str(options)
        if creates and bind.in_project and normal_path(bind.source) not in homes and not os.path.exists(bind.source):
            missing.append(bind)
        else:
            by_meaning.setdefault(_meaning(bind, options, home, is_only_here), []).append(bind)
    absent = (
        "it does not exist here. Unless a node has it, one node gets an empty folder, and the tasks run only there. If "
        "they need files in it, create them first"
    )
    notes = [_line(meaning, same) for meaning, same in by_meaning.items()]
    warnings = [_line(absent, missing)] if missing else []
    return OnNodes(notes, warnings)


def _checked_binds(binds: Sequence[Bind], services: Sequence[api.ServiceSpec]) -> list[Bind]:
    """Return the binds that are still bind mounts in `services`, and whose source the nodes must check."""
    mounts = _bind_mounts(services)
    checked = []
    for bind in binds:
        mount = mounts.get((bind.service, bind.target))
        if mount is not None and _is_checked(bind, mount):
            checked.append(bind)
    return checked


def _line(meaning: str, binds: Sequence[Bind]) -> str:
    mounts = ", ".join(dict.fromkeys(f"{bind.source} at {bind.target}" for bind in binds))
    return f"{subject(bind.service for bind in binds)} {shortened(mounts, 500)}: {meaning}"


def _bind_mounts(specs: Sequence[api.ServiceSpec]) -> Mapping[tuple[str, str], api.Mount]:
    """Return the bind mounts by service name and target, without the copies of a project's files."""
    return {
        (spec["Name"], mount["Target"]): mount
        for spec in specs
        for mount in spec["TaskTemplate"]["ContainerSpec"].get("Mounts") or ()
        if mount["Type"] == "bind" and not mount.get("Files")
    }


def _is_checked(bind: Bind, mount: api.Mount) -> bool:
    """Return False if every node has the source. With `create_host_path`, every node creates an absolute one."""
    is_created = not bind.in_project and (mount.get("BindOptions") or {}).get("CreateMountpoint")
    return not (is_everywhere(bind.source) or is_created)


def _earlier_sources(
    stored: Sequence[api.HostPath], existing: Sequence[api.Service]
) -> Iterator[tuple[tuple[str, str], str]]:
    """Yield the service name and target of each written mount with its source, the present mounts last."""
    for path in sorted(stored, key=lambda path: path["Version"]["Index"]):
        yield from ((place, path["Path"]) for place in (path["Targets"] or {}).items() if path["Hostname"])
    present = _bind_mounts([service["Spec"] for service in existing])
    yield from ((place, mount["Source"]) for place, mount in present.items() if not mount.get("ReadOnly"))


def _check_not_moved(bind: Bind, earlier: str) -> None:
    """Raise StackError if the project was moved or cloned without the data of a written folder."""
    is_other = bind.in_project and not bind.read_only and normal_path(earlier) != normal_path(bind.source)
    if is_other and _lacks_data(bind.source):
        bind.section.fail(
            "",
            f"{bind.service} has its data in {earlier}, but would now get the empty folder {bind.source}. Move the "
            f"data there. To start without it, add --leave-data {quote(bind.path)}",
        )


def _lacks_data(path: str) -> bool:
    try:
        return set(os.listdir(path)) <= PLACEHOLDERS
    except OSError as error:
        return isinstance(error, FileNotFoundError)


def _meaning(bind: Bind, options: PathOptions, home: str, is_only_here: bool) -> str:
    if home:
        return f"the folder on {home}, which keeps its tasks there unless other nodes share it"
    parts = ["a path on the nodes; tasks go to nodes that have it"]
    if is_only_here:
        parts.append("it is not copied from this machine")
    if options.creates and not os.path.exists(bind.source):
        parts.append("if no node has it, one creates an empty folder")
    if options.in_project and not bind.read_only and not os.path.isfile(bind.source):
        parts.append("it is written, so its tasks then stay on one node")
    return "; ".join(parts)
