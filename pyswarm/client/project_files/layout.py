"""Decides which mounts of a project's paths get a copy of the files, and which get a volume.

The decision depends only on `:ro`, never on the number of replicas, so that scaling cannot separate a service from its
data.
"""

import hashlib
import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from enum import Enum
from pathlib import PurePosixPath
from typing import NamedTuple

_PLAIN_PATH = re.compile(r"\./[A-Za-z0-9_/-]{1,100}")


class Content(Enum):
    """The kind of file or folder at a path on the client's machine."""

    MISSING = "missing"
    EMPTY = "an empty folder"
    FOLDER = "a folder"
    FILE = "a file"

    @property
    def is_nothing(self) -> bool:
        return self in (Content.MISSING, Content.EMPTY)


class Use(NamedTuple):
    """A service's mount of a project's path."""

    service: str
    path: str
    """As a compose file writes it, such as `./data`. It stays the same if the project is moved."""
    source: PurePosixPath
    """The absolute path on the client."""
    target: PurePosixPath
    read_only: bool
    content: Content

    @property
    def looks_like_file(self) -> bool:
        """Whether a name has an extension. Folders have endings too, as in `sites.d` and `php8.3`."""
        endings = (path.suffix.removeprefix(".") for path in (self.source, self.target))
        return any(ending not in ("", "d") and not ending.isdecimal() for ending in endings)


class Placed(NamedTuple):
    use: Use
    folder: PurePosixPath | None
    """The folder whose volume the mount gets: `use.source` or a parent. None if the mount gets a copy."""
    outer: Use | None = None
    """Set only for a mount that pyswarm adds. The file's mount `outer` has a subfolder that is kept in a volume, and
    the added mount puts that volume there."""


def place(
    uses: Sequence[Use], existing: Collection[PurePosixPath], targets: Mapping[str, Collection[PurePosixPath]]
) -> list[Placed]:
    """Return the mounts that the services get.

    `existing` are the folders that have a volume already. `targets` are those of all mounts of each service.
    """
    written = {use.source for use in uses if not use.read_only}

    def folder_of(path: PurePosixPath) -> PurePosixPath:
        # An existing volume keeps its folder, also if a parent is written now, or only a subfolder.
        return max(_around(path, existing), default=None) or min(_around(path, written))

    def has_volume(use: Use) -> bool:
        is_kept = use.content.is_nothing and _around(use.source, existing)
        return use.source in written if use.content is Content.FILE else bool(is_kept or _around(use.source, written))

    placed = [Placed(use, folder_of(use.source) if has_volume(use) else None) for use in uses]
    copied = {item.use.source for item in placed if item.folder is None}
    data = {item.use.source: item.folder for item in placed if item.folder is not None}
    data |= {folder: folder for folder in existing if folder not in copied}
    return [*placed, *(inner for item in placed for inner in _inner_volumes(item, data, targets[item.use.service]))]


def groups_of(placed: Iterable[Placed]) -> list[set[PurePosixPath]]:
    """Return the sets of folders whose volumes need the same home, because services mount several of them."""
    by_service: dict[str, set[PurePosixPath]] = {}
    for use, folder, _ in placed:
        if folder is not None:
            by_service.setdefault(use.service, set()).add(folder)
    groups: list[set[PurePosixPath]] = []
    for folders in by_service.values():
        joined = folders.union(*(group for group in groups if group & folders))
        groups = [*(group for group in groups if not group & folders), joined]
    return [group for group in groups if len(group) > 1]


def hidden_paths(use: Use, targets: Iterable[PurePosixPath]) -> set[PurePosixPath]:
    """Return the client's paths that the mounts at `targets` hide from the service."""
    return {use.source / target.relative_to(use.target) for target in targets if use.target in target.parents}


def unused_paths(mounts: Mapping[Use, Collection[PurePosixPath]]) -> set[PurePosixPath]:
    """Return the paths that none of a volume's mounts shows. `mounts` has the hidden paths of each."""
    return {path for hidden in mounts.values() for path in hidden if not is_shown(path, mounts)}


def is_shown(path: PurePosixPath, mounts: Mapping[Use, Collection[PurePosixPath]]) -> bool:
    """Return whether one of the mounts shows the path, or something inside it."""
    return any(
        use.source.is_relative_to(path) or (path.is_relative_to(use.source) and not _around(path, hidden))
        for use, hidden in mounts.items()
    )


def volume_name(stack: str, path: str) -> str:
    """Return a name like `shop.db.data` for `./db/data`. Named volumes of the stack begin with `shop_` instead."""
    words = re.findall(r"[A-Za-z0-9_-]+", path)
    if _PLAIN_PATH.fullmatch(path):
        return ".".join([stack, *words])
    digest = hashlib.sha256(path.encode(errors="surrogateescape")).hexdigest()[:6]
    return f"{stack}.{'.'.join(words)[-100:] or 'project'}-{digest}"


def _around(path: PurePosixPath, folders: Iterable[PurePosixPath]) -> list[PurePosixPath]:
    """Return the folders that are `path` or contain it."""
    return [folder for folder in folders if path.is_relative_to(folder)]


def _inner_volumes(
    outer: Placed, data: Mapping[PurePosixPath, PurePosixPath], targets: Collection[PurePosixPath]
) -> Iterator[Placed]:
    """Yield a mount for each path inside `outer` whose data is in another volume. `data` maps paths to folders."""
    use, shown = outer.use, {outer.use.source: outer.folder}
    hidden = hidden_paths(use, targets)
    for path in sorted(data):
        if use.source in path.parents and not _around(path, hidden) and shown[max(_around(path, shown))] != data[path]:
            shown[path] = data[path]
            inside = path.relative_to(use.source)
            inner = Use(use.service, f"{use.path}/{inside}", path, use.target / inside, use.read_only, Content.FOLDER)
            yield Placed(inner, data[path], use)
