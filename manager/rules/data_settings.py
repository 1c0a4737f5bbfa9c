"""Finds the settings that decide whether a program finds its data in a volume or folder."""

from collections.abc import Mapping
from pathlib import PurePosixPath

from core.known_software import data_flags_of
from core.model import ContainerSpec
from manager.rules import postgres
from manager.rules.mounts import mount_targets

PATH, DIRECTORY = "the mount's path", "the data directory"


def data_settings(container: ContainerSpec, target: str, subpath: str) -> dict[str, str]:
    """Return the settings for the mount at `target`, by their names in messages. Volumes store them.

    For a well-known server, DIRECTORY is relative to the mount, and empty if it is outside.
    """
    settings = {PATH: target, "the subpath": subpath}
    flags = data_flags_of(container.image, container.command + container.args)
    if postgres.starts_server(container):
        directory, targets = postgres.directory_of(container), postgres.volume_targets(container)
    elif flags:
        directory, targets = PurePosixPath(flags.pop(next(iter(flags)))), mount_targets(container)
    else:
        return settings
    innermost = max(filter(directory.is_relative_to, targets), key=len, default=None)
    if innermost != target:
        return settings | {DIRECTORY: ""}
    return settings | flags | {DIRECTORY: str(directory.relative_to(target))}


def changed_setting(before: Mapping[str, str], after: Mapping[str, str]) -> str:
    """Return the name of a setting with which the program may not find its earlier data; else an empty string."""
    if before.get(DIRECTORY) == "" and after.get(DIRECTORY):
        return ""  # the server has kept no data here so far
    knows_directory = bool(before.get(DIRECTORY)) and DIRECTORY in after
    compared = before.keys() & after.keys() - {PATH if knows_directory else DIRECTORY}
    return min((name for name in compared if before[name] != after[name]), default="")
