"""Recognizes the data directories of well-known databases."""

import re
from pathlib import PurePosixPath

from core.model import ContainerSpec

_DATA_DIRECTORY = re.compile(
    r"""
    /var/lib/postgresql (/[\d.]+)? (/(data|docker|main|pgdata))*
    | /var/lib/mysql
    | /data/db
    | /bitnami/(postgresql|mysql|mariadb|mongodb)
    """,
    re.VERBOSE,
)


def holds_database(container: ContainerSpec, target: str) -> bool:
    """Return whether all replicas keep a database in the same directory of the mount at `target`."""
    variables = dict(item.split("=", 1) for item in container.env if "=" in item)
    directory = PurePosixPath(variables.get("PGDATA", ""))
    if not directory.is_relative_to(target):
        return _DATA_DIRECTORY.fullmatch(target) is not None
    if ".Task." in str(directory):  # a template gives each replica its own directory
        return False
    parents = [PurePosixPath(mount.target) for mount in container.mounts if directory.is_relative_to(mount.target)]
    innermost = max(parents, default=None)
    return innermost == PurePosixPath(target)
