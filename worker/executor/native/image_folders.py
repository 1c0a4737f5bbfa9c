"""Reads a folder of a container's image, without the container's mounts and changes."""

import os
from collections.abc import Callable
from contextlib import ExitStack

from core.docker.tar_trees import CONTENT, pack
from core.linux.inside_root import opened_inside
from core.linux.mounts import unmount
from worker.executor.native.container import NativeContainer
from worker.executor.native.mounts import mount_overlay


def pack_image_folder(container: NativeContainer, path: str, write: Callable[[bytes], None]) -> None:
    """Pass an archive of the folder's content to `write`, if the image has the folder. Blocks, and raises OSError."""
    root = container.folder.image_root
    root.mkdir(parents=True, exist_ok=True)
    unmount(root)  # a killed daemon may have left it
    mount_overlay(container.record.layers, root)
    with ExitStack() as opened:
        try:
            folder = opened.enter_context(opened_inside(root, path, os.O_RDONLY | os.O_DIRECTORY))
        except FileNotFoundError, NotADirectoryError:
            return
        finally:
            unmount(root)  # the open folder stays usable
        for chunk in pack(folder, ".", CONTENT):
            write(chunk)
