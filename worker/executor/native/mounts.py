"""Mounts a container's root, and checks the sources of bind mounts. Each function blocks, and may raise OSError."""

import os
import shutil
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from core.linux.mounts import mount
from core.model import Mount
from worker.task_errors import TaskError


def mount_overlay(layers: Sequence[Path], target: Path) -> None:
    """Mount the layers, of which the first is the highest. Changes go to new folders beside `target`."""
    upper, work = target.with_name("upper"), target.with_name("work")
    for folder in (upper, work):
        if folder.exists():  # from an interrupted start, in which no program of the task has run
            shutil.rmtree(folder)
        folder.mkdir()
    upper.chmod(0o755)  # the root has this mode, whatever the daemon's umask is
    with ExitStack() as opened:

        def short(folder: Path) -> str:
            """Return a name without commas and colons, of which 127 fit into the kernel's limit for options."""
            descriptor = os.open(folder, os.O_PATH | os.O_DIRECTORY)
            opened.callback(os.close, descriptor)
            return f"/proc/self/fd/{descriptor}"

        # Without `volatile`, each unmount syncs the whole disk. No task runs again after a crash of its host.
        folders = f"lowerdir={':'.join(map(short, layers))},upperdir={short(upper)},workdir={short(work)}"
        mount("overlay", target, "overlay", options=f"index=off,volatile,{folders}")


def require_source(bind: Mount) -> None:
    """Raise TaskError if the source of a bind mount is missing, unless the mount asks for its creation."""
    if not (bind.bind and bind.bind.create_mountpoint) and not Path(bind.source).exists():
        raise TaskError(f'invalid mount config for type "bind": bind source path does not exist: {bind.source}')
