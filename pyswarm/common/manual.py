"""Finds the files of the manual. A wheel has them in `pyswarm/docs`, and a clone in `docs`."""

from collections.abc import Mapping
from functools import cache
from pathlib import Path

_PACKAGE = Path(__file__).parents[1]


@cache
def manual_files() -> Mapping[str, Path]:
    """Return the files by the paths that messages use, such as `docs/guides/failover.md`."""
    parent = _PACKAGE if (_PACKAGE / "docs").is_dir() else _PACKAGE.parent
    found = sorted(path for path in (parent / "docs").rglob("[!.]*") if path.is_file())
    return {path.relative_to(parent).as_posix(): path for path in found}
