"""Gives a command that names no compose files the files and profiles that the stack's last release has named."""

import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from core.errors import InvalidArgument
from pyswarm.client.compose.discovery import NoProject, standard_files
from pyswarm.client.compose.project import (
    FILES,
    PROFILES,
    is_dot_env_disabled,
    named_env_files,
    with_dot_env,
    with_env_files,
)
from pyswarm.client.compose.reader import shown
from pyswarm.common import api


class FileChoice(NamedTuple):
    """The arguments of `load` that say what it reads."""

    paths: Sequence[str]
    profiles: Sequence[str]
    env_files: Sequence[str]
    directory: str


def with_last_inputs(
    given: FileChoice, release: api.Release, environment: Mapping[str, str], stored: Mapping[str, str]
) -> FileChoice:
    """Return `given` with the release's inputs, except those that flags, the shell or stored variables choose.

    Raise InvalidArgument if the project does not have the release's files.
    """
    if given.paths or environment.get(FILES):
        return given
    last = release["Inputs"]
    folder = Path(given.directory) if given.directory else _project_folder(last["Files"])
    chosen = given
    if last["NamedFiles"] and not (named_env_files(given.env_files, environment) or is_dot_env_disabled(environment)):
        chosen = chosen._replace(env_files=_env_files(release, folder, bool(stored)))
    variables = {**stored, **with_env_files(environment, named_env_files(chosen.env_files, environment), [])}
    if last["NamedFiles"] and not variables.get(FILES):
        chosen = chosen._replace(paths=_found(last["Files"], folder, release), directory=str(folder))
    if given.profiles or PROFILES in variables:
        return chosen
    if last["NamedFiles"]:
        return chosen._replace(profiles=last["Profiles"] or [""])  # an empty name replaces the profiles in .env
    if last["Profiles"] and (stored or PROFILES not in with_dot_env({}, folder, [])):
        return chosen._replace(profiles=last["Profiles"])
    return chosen


def check_same_inputs(
    given: FileChoice, inputs: api.ReleaseInputs, release: api.Release, environment: Mapping[str, str]
) -> None:
    """Raise InvalidArgument if the folder's contents, and not the user, have chosen other inputs than the release's."""
    last = release["Inputs"]
    if not inputs["NamedFiles"] and len(inputs["Files"]) != len(last["Files"]):
        before, after = ", ".join(last["Files"]), ", ".join(inputs["Files"])
        raise _refusal(release, f"has read {before}, but this project has {after}")
    chooses_variables = named_env_files(given.env_files, environment) or is_dot_env_disabled(environment)
    if last["EnvFiles"] not in ([], [".env"]) and not (chooses_variables or inputs["StoredVariables"]):
        raise _refusal(release, f"has read {', '.join(last['EnvFiles'])}, which this command does not name")


def _project_folder(files: Sequence[str]) -> Path:
    """Return the working directory if it has the first file, else the folder of the closest compose.yaml."""
    if files and not os.path.exists(files[0]):
        with suppress(NoProject):
            return Path(standard_files(Path.cwd(), [])[0]).parent
    return Path()


def _env_files(release: api.Release, folder: Path, has_stored: bool) -> list[str]:
    """Return the release's env files; none if `.env` or the stored variables apply without a flag."""
    last = release["Inputs"]
    if has_stored and not last["StoredVariables"]:
        return []
    if not (last["EnvFiles"] or has_stored) and (folder / ".env").is_file():
        raise _refusal(release, "was deployed without a .env, but this project has one")
    if last["EnvFiles"] != [".env"]:
        return _found(last["EnvFiles"], folder, release)
    if not (has_stored or (folder / ".env").exists()):
        raise _refusal(release, "has read .env, which is not in this project")
    return []


def _found(names: Sequence[str], folder: Path, release: api.Release) -> list[str]:
    """Return the files' paths. Other people write releases, so these must not choose a file outside the project."""
    for name in names:
        is_file = name != "-" and os.path.isfile(folder / name)
        if not (is_file and (folder / name).resolve().is_relative_to(folder.resolve())):
            raise _refusal(release, f"has read {shown(name)}, which is not in this project")
    return [str(folder / name) for name in names]


def _refusal(release: api.Release, reason: str) -> InvalidArgument:
    return InvalidArgument(f"release {release['Number']} {reason}: name the files with -c and --env-file")
