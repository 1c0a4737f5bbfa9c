"""Makes the paths in a compose file absolute."""

import os
import re
from collections.abc import Mapping
from pathlib import Path

from pyswarm.client.compose.document import Table

PROJECT_PATH = "x-project-path"
"""A key of a bind mount: true if the file wrote the source relative to the project or to the home folder."""
_REMOTE_CONTEXT = re.compile(r".*://|service:|github\.com/|git@")


def absolute(path: str, folder: Path, variables: Mapping[str, str]) -> str:
    """Return `path`, which begins at `folder` if it is relative. `~` is the variable HOME."""
    if path.startswith("~"):
        return os.path.normpath(f"{variables.get('HOME') or Path.home()}/{path[1:]}")
    return path if path.startswith("/") else os.path.normpath(folder / path)


def resolve_service_paths(service: Table, folder: Path, variables: Mapping[str, str]) -> None:
    """Make the paths of a service in its long form absolute."""
    for volume in service.get("volumes") or ():
        source = volume.get("source")
        if volume.get("type") == "bind" and source and not source.startswith("/"):
            volume["source"] = absolute(source, folder, variables)
            volume.put(PROJECT_PATH, True)
    build = service.get("build") or {}
    contexts, keys = build.get("additional_contexts") or {}, build.get("ssh") or {}
    for table, key in ((build, "context"), *((contexts, name) for name in contexts), *((keys, name) for name in keys)):
        if isinstance(path := table.get(key), str) and path and not _REMOTE_CONTEXT.match(path):
            table[key] = absolute(path, folder, variables)
