"""Makes the paths in a compose file absolute."""

import os
import re
from collections.abc import Mapping
from pathlib import Path

from pyswarm.client.compose.document import Table

PROJECT_PATH = "x-project-path"
"""A key of a bind mount: true if the file wrote the source relative to the project or to the home folder."""
HOME_PATH = "x-home-path"
"""A key of a bind mount: true if the source began with `~`."""
_REMOTE_CONTEXT = re.compile(r".*://|service:|github\.com/|git@")


def absolute(path: str, folder: Path, variables: Mapping[str, str]) -> str:
    """Return `path`, which begins at `folder` if it is relative. `~` is the variable HOME."""
    if path.startswith("~"):
        return os.path.normpath(f"{variables.get('HOME') or os.path.expanduser('~')}/{path[1:]}")
    return path if path.startswith("/") else os.path.normpath(folder / path)


def resolve_service_paths(service: Table, folder: Path, variables: Mapping[str, str]) -> None:
    """Make the paths of a service in its long form absolute."""
    for volume in service.get("volumes") or ():
        source = volume.get("source")
        if volume.get("type") == "bind" and source and not source.startswith("/"):
            volume["source"] = absolute(source, folder, variables)
            volume.put(PROJECT_PATH, True)
            if source.startswith("~"):
                volume.put(HOME_PATH, True)
    for file in service.get("env_file") or ():
        file["path"] = absolute(file["path"], folder, variables)
    for number, path in enumerate(service.get("label_file") or ()):
        service["label_file"][number] = absolute(path, folder, variables)
    build = service.get("build") or {}
    contexts, keys = build.get("additional_contexts") or {}, build.get("ssh") or {}
    for table, key in ((build, "context"), *((contexts, name) for name in contexts), *((keys, name) for name in keys)):
        if isinstance(path := table.get(key), str) and path and not _REMOTE_CONTEXT.match(path):
            table[key] = absolute(path, folder, variables)


def resolve_definition_paths(definition: Table, folder: Path, variables: Mapping[str, str]) -> None:
    """Make the file of a secret or config absolute, and the folder of a volume that is a bind mount."""
    if definition.get("file"):
        definition["file"] = absolute(definition["file"], folder, variables)
    options = definition.get("driver_opts") or {}
    if definition.get("driver") == "local" and options.get("o") == "bind" and options.get("device"):
        options["device"] = absolute(options["device"], folder, variables)
