"""Stores a node's executor in its state folder, and refuses a change that would abandon containers."""

import os
from pathlib import Path

from core.errors import FailedPrecondition
from core.executors import DOCKER, NATIVE
from core.files import make_private_folder, replace_private_file, sync_folder
from core.words import pluralize
from pyswarm.daemon.node.state import StateDir
lazy from core.model import TaskState
lazy from worker.database import SqliteDatabase

_MARKER = "native/selected"
"""An empty file. It stays when the node leaves its cluster, like the native executor's volumes."""


def stored_executor(state_dir: Path) -> str:
    return NATIVE if os.path.exists(state_dir / _MARKER) else DOCKER


def store_executor(state_dir: Path, executor: str) -> None:
    """Store the executor durably, without any check. Raises OSError."""
    marker = state_dir / _MARKER
    if executor == stored_executor(state_dir):
        return
    if executor == NATIVE:
        make_private_folder(state_dir)
        make_private_folder(marker.parent)
        replace_private_file(marker, b"")
        sync_folder(state_dir)
    else:
        marker.unlink()
        sync_folder(marker.parent)


async def select_executor(state: StateDir, executor: str) -> None:
    """Store the executor of a daemon that starts.

    Raises FailedPrecondition if the node has unfinished tasks of the other executor. Their containers would keep
    running and writing to volumes, while the cluster replaces the tasks.
    """
    before = stored_executor(state.path)
    if executor != before and (count := await _unfinished_tasks(state)):
        raise FailedPrecondition(
            f"this node has {count} unfinished {pluralize(count, 'task')} of the executor {before}, so it cannot "
            f"change to {executor}: start the daemon with --executor {before}, move its volumes to other nodes, run "
            "`pyswarm node update --availability drain NODE`, and wait until its tasks have ended"
        )
    store_executor(state.path, executor)


async def _unfinished_tasks(state: StateDir) -> int:
    if not state.worker_database.exists():
        return 0
    database = SqliteDatabase(state.worker_database)
    try:
        return sum(status.state <= TaskState.RUNNING for _, status in database.tasks())
    finally:
        await database.close()
