"""Compares a project's files with a volume: which edits are deployed, and which conflict with what tasks have saved."""

import os
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from itertools import batched
from pathlib import PurePosixPath
from typing import NamedTuple
from urllib.parse import unquote_to_bytes

from core.docker.file_versions import ABSENT, DATA, EMPTY, FOLDER, MAX_KEYS, TORN, Update, Versions, has_same_content
from pyswarm.client.project_files.archive import Tree
from pyswarm.client.project_files.sources import Sources, versions_of
from pyswarm.common import api

Ask = Callable[[Sequence[str]], Sequence[api.VolumeFiles]]
"""Returns the versions that each node with the volume has at these keys; without keys, those that it was given."""


class Edits(NamedTuple):
    tree: Tree
    """The archive that brings the edits to the volume. It is needed only if `written` or `deleted` has a path."""
    wanted: Versions
    """The files that the volume counts as given afterwards."""
    written: Collection[str]
    deleted: Collection[str]
    conflicts: Sequence[PurePosixPath]
    """The source files that have changed on both sides."""
    passed_over: Sequence[PurePosixPath]
    """Other paths that stay as the node has them, although the project's differ."""


def find_edits(sources: Sources, nodes: Sequence[api.VolumeFiles], ask: Ask) -> Edits:
    """Compare the project with `nodes`, which is the result of `ask` without keys. Raises the errors of `Sources`."""
    given = {key: version for node in nodes for key, version in node["Versions"].items()}
    has_files = any(version not in (FOLDER, EMPTY) for version in given.values())
    tree = sources.read(holds_data=not has_files and any(not node["IsEmpty"] for node in nodes))
    files = versions_of(tree)
    lacking = {key: given[key] for key in given.keys() - files.keys()}
    deleted = _deleted(sources, lacking)
    kept = {key: lacking[key] for key in lacking.keys() - deleted}

    replaces: dict[str, str] = {}
    on_both_sides, databases = set(), set()
    for key, before, present in _differences(kept | files, nodes, ask):
        if key not in files:
            replaces[key] = before  # so a file that tasks have changed is not deleted
        elif present == DATA:
            databases.add(path_of(key))
        elif _is_replaceable(present, before, files[key]) or sources.is_forced(path_of(key)):
            replaces[key] = present
        else:
            on_both_sides.add(path_of(key))
    conflicts = set(filter(sources.is_source, on_both_sides))
    passed_over = _with_neighbours(on_both_sides - conflicts, map(path_of, replaces), sources)

    # The archive lacks what stays, so that a later change on this machine alone restarts no task.
    staying = conflicts | passed_over | databases
    entries = [entry._replace(time=0) for entry in tree.entries if not _is_within(entry.name, staying)]
    sent = {key: version for key, version in files.items() if not _is_within(path_of(key), staying)}
    kept |= {key: version for key, version in given.items() if _is_within(path_of(key), staying)}
    replaces = {key: version for key, version in replaces.items() if not _is_within(path_of(key), staying)}
    update = Update(" ".join(sorted({node["Archive"] for node in nodes})), replaces, kept)
    return Edits(
        tree._replace(entries=entries, update=update),
        wanted=kept | sent,
        written=replaces.keys() & sent.keys(),
        deleted=replaces.keys() - sent.keys(),
        conflicts=sorted(conflicts),
        passed_over=sorted(passed_over.union(sources.left_out)),
    )


def path_of(key: str) -> PurePosixPath:
    return PurePosixPath(os.fsdecode(unquote_to_bytes(key)))


def _deleted(sources: Sources, lacking: Versions) -> set[str]:
    """Return the keys that were deleted in the project. A folder goes only with its files, since Git has no others."""
    paths = {key: path_of(key) for key in lacking}
    files = {paths[key] for key in lacking if lacking[key] != FOLDER}
    missing = sources.deleted(paths.values())
    emptied = {folder for file in files & missing for folder in file.parents}
    used = {folder for file in files - missing for folder in file.parents}
    deleted = missing & (files | (emptied - used))
    return {key for key, path in paths.items() if path in deleted}


def _with_neighbours(
    staying: set[PurePosixPath], changed: Iterable[PurePosixPath], sources: Sources
) -> set[PurePosixPath]:
    """Add the changes beside a binary file that stays, except those of source files. It may be part of a database."""
    folders = {path.parent for path in staying if sources.is_binary(path)}
    near = (path for path in changed if _is_within(path, folders))
    return staying | {path for path in near if not (sources.is_source(path) or sources.is_forced(path))}


def _is_within(path: PurePosixPath, others: set[PurePosixPath]) -> bool:
    return bool(others) and not others.isdisjoint((path, *path.parents))


def _is_replaceable(present: str, given: str, new: str) -> bool:
    return given == TORN or has_same_content(present, given) or has_same_content(present, new)


def _differences(wanted: Versions, nodes: Sequence[api.VolumeFiles], ask: Ask) -> Iterator[tuple[str, str, str]]:
    """Yield each key at which a node was given another version, with that version and the present one."""
    given: Mapping[str, Versions] = {node["NodeID"]: node["Versions"] for node in nodes}
    keys = sorted({key for versions in given.values() for key, _ in versions.items() ^ wanted.items()})
    for batch in batched(keys, MAX_KEYS, strict=False):
        for node in ask(batch):
            for key, present in node["Versions"].items():
                before = given.get(node["NodeID"], {}).get(key, ABSENT)
                if before != wanted.get(key, ABSENT):
                    yield key, before, present
