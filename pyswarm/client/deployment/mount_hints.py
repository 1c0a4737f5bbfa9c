"""Hints about a project's files that a deployment does not bring to the tasks."""

import os
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import islice
from pathlib import Path

from core.settings.paths import is_everywhere
from core.words import shortened
from pyswarm.client.compose.binds import Bind, bind_mounts
from pyswarm.client.compose.load import Stack
from pyswarm.client.formatting import seconds_of
from pyswarm.client.project_files.deployed import mounts_of
from pyswarm.client.project_files.sources import is_data_file
from pyswarm.common import api

_MAX_FILES = 1000
"""The number of a mounted folder's files whose times are compared."""


def uncopied_paths(stack: Stack, name: str, existing: Sequence[api.Service]) -> Iterator[str]:
    """Yield a warning for each absolute path into the project, such as `$PWD/file`, unless tasks write to it already.

    Such a path is not copied, because a deployed stack may have its data there on a node.
    """
    written = {
        mount.get("Source") for item in existing for mount in mounts_of(item["Spec"]) if not mount.get("ReadOnly")
    }
    for bind in bind_mounts(stack, name):
        path = _path_in_project(bind, stack)
        if path and not bind.in_project and bind.source not in written:
            yield bind.section.warning(
                "",
                f"{bind.source} is not copied, because an absolute path, also with $PWD, means a path on the nodes. To "
                f"deploy it from this machine, write {path}",
            )


def mounted_in_place(stack: Stack, name: str, services: Collection[str]) -> list[Bind]:
    """Return the services' mounts of the project's paths, without folders to which tasks write, and their parts."""
    binds = bind_mounts(stack, name)
    written = [bind.source for bind in binds if not bind.read_only and os.path.isdir(bind.source)]
    own = [bind for bind in binds if bind.service in services and _path_in_project(bind, stack)]
    return [bind for bind in own if not any(map(Path(bind.source).is_relative_to, written))]


def hint_about_edits(binds: Sequence[Bind], running: Mapping[str, Sequence[api.Task]]) -> str:
    """Return a note about the mounts that are newer than a task; empty if there are none. `running` is by service."""
    edited = []
    for bind in binds:
        starts = [seconds_of(task["CreatedAt"]) for task in running.get(bind.service, ())]
        if starts and any(edit > min(starts) for edit in _edit_times(bind)):
            edited.append(bind)
    if not edited:
        return ""
    paths = shortened(", ".join(sorted({bind.path for bind in edited})), 200)
    services = " ".join(sorted({bind.service for bind in edited}))
    return (
        f"note: {paths} changed after the tasks started, but a path that is mounted in place restarts nothing. To load "
        f"the change, run `pyswarm restart {services}`"
    )


def _path_in_project(bind: Bind, stack: Stack) -> str:
    """Return the source in a form such as `./conf`; empty if it is outside the project."""
    if bind.in_project:
        return bind.path
    source = Path(os.path.realpath(bind.source))
    if is_everywhere(bind.source) or not stack.folder.name or not source.is_relative_to(stack.folder):
        return ""
    return "./" + "/".join(source.relative_to(stack.folder).parts)


def _edit_times(bind: Bind) -> Iterator[float]:
    """Yield when each of the mount's readable files was last changed, in seconds since 1970."""
    in_folder = (os.path.join(folder, name) for folder, _, names in os.walk(bind.source) for name in names)
    for path in (bind.source, *islice(in_folder, _MAX_FILES)):
        with suppress(OSError):
            if os.path.isfile(path) and (bind.read_only or (os.path.getsize(path) and not is_data_file(Path(path)))):
                yield os.path.getmtime(path)
