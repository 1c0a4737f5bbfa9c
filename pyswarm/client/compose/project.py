"""Finds a project's compose files, its folder and its variables, as Compose does."""

import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from core.errors import InvalidArgument
from pyswarm.client.compose.discovery import NoProject, standard_files
from pyswarm.client.compose.dotenv import assignments
from pyswarm.client.compose.readings import Readings
from pyswarm.client.compose.stored import NOT_INTERPOLATED, StoredVariables, require_inside
from pyswarm.client.inputs.files import MAX_PROJECT_FILE, read_text

FILES = "COMPOSE_FILE"
PROFILES = "COMPOSE_PROFILES"


class Project(NamedTuple):
    paths: Sequence[str]
    folder: Path
    """Relative paths in the files begin here."""
    variables: Mapping[str, str]
    env_files: Sequence[str] = ()
    """The files from which the variables come."""
    has_named_files: bool = False
    """Whether flags, the shell or the stored variables have chosen files, and not only the folder's contents."""
    stored: StoredVariables | None = None


class Source(NamedTuple):
    """How one compose file is read."""

    folder: Path
    variables: Mapping[str, str]
    readings: Readings


def find_project(
    paths: Sequence[str],
    environment: Mapping[str, str],
    directory: str,
    env_files: Sequence[str],
    warnings: list[str],
    stored: Mapping[str, str] | None = None,
) -> Project:
    """Return the project for the flags of a command. Raises InvalidArgument.

    Without `paths`, the files are those in the variable COMPOSE_FILE, or have standard names. `env_files` and the
    stack's `stored` variables replace the file `.env`.
    """
    if directory and not os.path.isdir(directory):
        raise InvalidArgument(f"the project directory {directory} is not a folder")
    env_files = named_env_files(env_files, environment)
    has_default = not (env_files or stored or is_dot_env_disabled(environment))
    variables = with_env_files(environment, env_files, warnings)
    folder = _real(directory) if directory or not paths else _folder_of(paths[0], warnings)
    project = Project(paths, folder, variables, env_files, bool(paths or env_files or variables.get(FILES)))
    if stored:
        warnings += _overrides(stored, environment, variables)
        return _with_stored(project, stored, bool(directory), warnings)
    if has_default:
        project = _with_default_file(project, warnings)
    project = _with_files(project, _listed_files(project.variables), bool(directory), warnings)
    if has_default and project.folder != folder:
        project = _with_default_file(project, warnings)
    return project


def named_env_files(given: Sequence[str], environment: Mapping[str, str]) -> Sequence[str]:
    return given or list(filter(None, environment.get("COMPOSE_ENV_FILES", "").split(",")))


def is_dot_env_disabled(environment: Mapping[str, str]) -> bool:
    return environment.get("COMPOSE_DISABLE_ENV_FILE", "").lower() in ("1", "t", "true")


def _listed_files(variables: Mapping[str, str]) -> list[str]:
    listed = variables.get(FILES, "").split(variables.get("COMPOSE_PATH_SEPARATOR") or os.pathsep)
    return list(filter(None, listed))


def _with_files(project: Project, listed: Sequence[str], keeps_folder: bool, warnings: list[str]) -> Project:
    """Give a project without compose files the `listed` ones, or else those with standard names."""
    if project.paths:
        return project
    paths = listed or standard_files(project.folder, warnings)
    return project._replace(paths=paths, folder=project.folder if keeps_folder else _real(os.path.dirname(paths[0])))


def _with_default_file(project: Project, warnings: list[str]) -> Project:
    variables = with_dot_env(project.variables, project.folder, warnings)
    return project._replace(variables=variables, env_files=[*project.env_files, *_dot_env_in(project.folder)])


def _with_stored(project: Project, stored: Mapping[str, str], keeps_folder: bool, warnings: list[str]) -> Project:
    """Add the stored variables, and find the compose files. Paths in a stored COMPOSE_FILE begin at the project."""
    own = project.variables
    usable = {name: value for name, value in stored.items() if name not in NOT_INTERPOLATED}
    listed = _listed_files(own)
    root = project.folder
    with suppress(NoProject):
        root = _with_files(project, listed, keeps_folder, []).folder
    if not project.paths and FILES not in own:
        # With ./ in front, the name - does not mean standard input.
        listed = [os.path.join(os.path.relpath(root), path) for path in _listed_files(stored)]
        for path in listed:
            require_inside(root, path, FILES)
    project = _with_files(project, listed, keeps_folder, warnings)
    if _dot_env_in(root) and not project.env_files:
        warnings.append("using the stack's stored variables, not .env")
    return project._replace(
        variables={**usable, **own},
        has_named_files=project.has_named_files or bool(listed),
        stored=StoredVariables(stored, root, folders={root, project.folder}, trusted=set(own)),
    )


def _overrides(stored: Mapping[str, str], shell: Mapping[str, str], own: Mapping[str, str]) -> list[str]:
    """Return warnings with the names of the stored variables for which the shell or a file has another value."""
    differing = {name for name, value in stored.items() if own.get(name, value) != value}
    differing.difference_update(NOT_INTERPOLATED)
    by_source = {"your shell": differing & shell.keys(), "--env-file": differing - shell.keys()}
    return [
        f"WARNING: {source} overrides the stored {', '.join(sorted(names))} (but not in `env_file: .env`)"
        for source, names in by_source.items()
        if names
    ]


def with_env_files(variables: Mapping[str, str], paths: Sequence[str], warnings: list[str]) -> Mapping[str, str]:
    """Return `variables`, and those in the files that it lacks. Raises InvalidArgument."""
    found: dict[str, str] = {}
    for path in paths:
        for assignment in assignments(read_file(path), path, variables, found):
            warnings += assignment.warnings()
            if assignment.value is not None:
                found[assignment.name] = assignment.value
    return {**found, **variables}


def with_dot_env(variables: Mapping[str, str], folder: Path, warnings: list[str]) -> Mapping[str, str]:
    """Add the variables of the file `.env`. Raises InvalidArgument."""
    return with_env_files(variables, _dot_env_in(folder), warnings)


def _dot_env_in(folder: Path) -> list[str]:
    path = str(folder / ".env")
    return [path] if os.path.exists(path) and not os.path.isdir(path) else []


def read_file(path: str) -> str:
    """Return the text of one of the project's files. Raises InvalidArgument."""
    if "\0" in path:
        raise InvalidArgument(f"cannot read {path!r}: a path cannot have a null character")
    return read_text(Path(path), max_size=MAX_PROJECT_FILE)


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
