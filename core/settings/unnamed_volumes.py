"""The names under which the cluster keeps unnamed volumes, such as `blog_web.1.var-www-html.unnamed`.

A name has the service, the slot and the path. So it is the same in each cluster, and a backup can be restored anywhere.
"""

import re
import zlib
from posixpath import basename
from typing import NamedTuple

from core.model import UnnamedVolume
from core.settings.volumes import path_as_name

_NAME = re.compile(r"(.+)\.([0-9]+)\.[\w-]*\.unnamed", re.ASCII)
_CODE_FOLDERS = frozenset({"node_modules", "vendor", ".venv", "venv", ".next"})
"""Each new image brings its own files there."""


class Owner(NamedTuple):
    service_name: str
    slot: int


def unnamed_name(service_name: str, slot: int, target: str) -> str:
    """Return the name of the slot's volume at the normalized path `target`."""
    path = path_as_name(target)
    if target != f"/{path.replace('-', '/')}":  # another path may give the same text
        path += f"-{zlib.crc32(target.encode()):08x}"
    return f"{service_name}.{slot}.{path}.unnamed"


def name_of(volume: UnnamedVolume) -> str:
    return unnamed_name(volume.service_name, volume.slot, volume.target)


def owner_of(name: str) -> Owner | None:
    """Return None unless the name is that of an unnamed volume."""
    match = _NAME.fullmatch(name)
    return Owner(match[1], int(match[2])) if match else None


def is_unnamed(name: str) -> bool:
    return owner_of(name) is not None


def has_data(volume: UnnamedVolume) -> bool:
    """Return whether a task has written more than a cache to the volume."""
    return volume.is_written and not volume.is_snapshot and basename(volume.target) not in _CODE_FOLDERS
