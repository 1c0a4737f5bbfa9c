"""Finds a project's compose files, its folder and its variables, as Compose does."""

import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from core.errors import InvalidArgument
from pyswarm.client.compose.discovery import standard_files
from pyswarm.client.compose.document import MAX_LENGTH
from pyswarm.client.compose.dotenv import MalformedLine, assignments
from pyswarm.client.compose.readings import Readings
from pyswarm.client.inputs.files import read_text


class Project(NamedTuple):
    paths: Sequence[str]
    folder: Path
    """Relative paths in the files begin here."""
    variables: Mapping[str, str]


class Source(NamedTuple):
    """How one compose file is read."""

    folder: Path
    variables: Mapping[str, str]
    readings: Readings


def find_project(
    paths: Sequence[str], environment: Mapping[str, str], directory: str, env_files: Sequence[str], warnings: list[str]
) -> Project:
    """Return the project for the flags of a command. Raises InvalidArgument.

    Without `paths`, the files are those in the variable COMPOSE_FILE, or have standard names. `env_files` replace the
    file `.env`.
    """
    if directory and not os.path.isdir(directory):
        raise InvalidArgument(f"the project directory {directory} is not a folder")
    env_files = env_files or list(filter(None, environment.get("COMPOSE_ENV_FILES", "").split(",")))
    has_default = not env_files and environment.get("COMPOSE_DISABLE_ENV_FILE", "").lower() not in ("1", "t", "true")
    variables = with_env_files(environment, env_files, warnings)
    folder = _real(directory) if directory or not paths else _folder_of(paths[0], warnings)
    if has_default:
        variables = with_dot_env(variables, folder, warnings)
    if paths:
        return Project(paths, folder, variables)
    listed = variables.get("COMPOSE_FILE", "").split(variables.get("COMPOSE_PATH_SEPARATOR") or os.pathsep)
    paths = list(filter(None, listed)) or standard_files(folder, warnings)
    found = folder if directory else _real(os.path.dirname(paths[0]))
    if has_default and found != folder:
        variables = with_dot_env(variables, found, warnings)
    return Project(paths, found, variables)


def with_env_files(
    variables: Mapping[str, str], paths: Sequence[str], warnings: list[str], tolerant: bool = False
) -> Mapping[str, str]:
    """Return `variables`, and those in the files that it lacks. `tolerant` skips malformed lines with a warning."""

    def skip(error: MalformedLine) -> None:
        warnings.append(f"{error.message}; the line is ignored")

    found: dict[str, str] = {}
    for path in paths:
        for assignment in assignments(read_file(path), path, variables, found, skip if tolerant else None):
            warnings += assignment.warnings()
            if assignment.value is not None:
                found[assignment.name] = assignment.value
    return {**found, **variables}


def with_dot_env(variables: Mapping[str, str], folder: Path, warnings: list[str]) -> Mapping[str, str]:
    """Add the variables of the file `.env`. A mistake in it is no error, because `docker stack` does not read it."""
    path = str(folder / ".env")
    exists = os.path.exists(path) and not os.path.isdir(path)
    return with_env_files(variables, [path] if exists else [], warnings, tolerant=True)


def read_file(path: str) -> str:
    """Return the text of one of the project's files. Raises InvalidArgument."""
    if "\0" in path:
        raise InvalidArgument(f"cannot read {path!r}: a path cannot have a null character")
    return read_text(Path(path), max_size=2 * MAX_LENGTH)


def _real(path: str) -> Path:
    return Path(os.path.realpath(path))


def _folder_of(path: str, warnings: list[str]) -> Path:
    """Return the folder of a file. Links are followed, so that the bind mounts of deployed stacks keep their paths."""
    if path == "-":
        return Path.cwd()
    folder = _real(path).parent
    if folder != _real(os.path.dirname(path)) and os.path.isfile(path):
        warnings.append(
            f"{path} is a link, so relative paths begin at {folder}; to begin at the link's folder as Compose does, "
            "use --project-directory"
        )
    return folder
