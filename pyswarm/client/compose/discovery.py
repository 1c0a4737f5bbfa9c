"""Finds compose files by their standard names. This module loads no parser, so every command can import it."""

import os
from collections.abc import Mapping
from pathlib import Path

from core.errors import InvalidArgument

_NAMES = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
_OVERRIDES = (
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
)


class NoProject(InvalidArgument):
    """No compose file is named, and none was found."""


def may_be_in_project(environment: Mapping[str, str]) -> bool:
    """Return False if a command without flags would find no compose file. No file is read."""
    if environment.get("COMPOSE_FILE") or environment.get("COMPOSE_ENV_FILES") or os.path.isfile(".env"):
        return True
    try:
        standard_files(Path.cwd(), [])
    except NoProject, OSError:  # the working directory may have been deleted
        return False
    return True


def standard_files(start: Path, warnings: list[str]) -> list[str]:
    """Return the compose file and its override file in `start`, or in the closest folder above that has one."""
    for folder in (start, *start.parents):
        main, override = (
            [os.path.relpath(folder / name) for name in names if os.path.exists(folder / name)]
            for names in (_NAMES, _OVERRIDES)
        )
        if main:
            chosen = [main[0], *override[:1]]
            if unused := [*main[1:], *override[1:]]:
                warnings.append(f"using {' and '.join(chosen)}, not {' or '.join(unused)}")
            elif folder != start:
                warnings.append(f"using {' and '.join(chosen)}")
            return chosen
    raise NoProject("specify a Compose file (with --compose-file): this folder and those above have no compose.yaml")
