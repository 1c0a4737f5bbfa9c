"""Provides the volumes of a task's container."""

from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from core.linux.inside_root import opened_inside
from core.model import ContainerSpec, Mount, MountType, RunOptions, Task, VolumeOptions
from worker.executor.native.volumes import first_copy
from worker.executor.native.volumes.folders import Volume, VolumeFolders, make_data_folder
from worker.executor.native.volumes.options import device_mount
from worker.executor.native.volumes.places import Places
from worker.executor.sharing import normal_target
from worker.task_errors import TaskError
from worker.threads import in_own_thread
from worker.volumes.interfaces import VolumeError


class TaskVolumes:
    """`folder` gets `volumes/` and `volume-mounts/`. Each call may raise TaskError.

    A task's folder is named after its id. Unnamed volumes are inside it, so they are deleted with it, after `unmount`.
    """

    def __init__(self, folder: Path) -> None:
        self.named = VolumeFolders(folder)
        self._places = Places(self.named.mounts)

    async def create(self, task: Task) -> None:
        """Check the options, and create the missing named volumes."""
        for mount in volume_mounts(task.spec.container, {}):
            with _task_errors(mount):
                device_mount((mount.volume or VolumeOptions()).driver_options)
                if mount.source:
                    await self._provide(mount)

    async def mount(self, task: Task, image_config: Mapping[str, Any], folder: Path, rootfs: Path) -> dict[str, Path]:
        """Return the host's path for each target. `rootfs` is the mounted image. Call `unmount` even after an error."""
        paths = {}
        for number, mount in enumerate(volume_mounts(task.spec.container, image_config)):
            user = f"{folder.name}-{number}"
            with _task_errors(mount):
                volume = await self._provide(mount) if mount.source else _unnamed(mount, folder, number)
                async with self.named.lock(volume.name):
                    paths[mount.target] = await self._mount(volume, mount, user, rootfs)
        return paths

    async def unmount(self, folder: Path) -> None:
        """Undo `mount`, also that of an earlier daemon. Raises OSError."""
        for place in self._places.of_task(folder.name):
            async with self.named.lock(place.parent.name):
                await in_own_thread(self._places.release, place)

    async def _provide(self, mount: Mount) -> Volume:
        options = mount.volume or VolumeOptions()
        return await self.named.provide(mount.source, options.labels, options.driver_options)

    async def _mount(self, volume: Volume, mount: Mount, user: str, rootfs: Path) -> Path:
        options = mount.volume or VolumeOptions()
        path, beside, copies = volume.data, volume.data.parent if mount.source else None, not options.no_copy
        if (device := device_mount(volume.options)) is not None:
            path, is_first = await in_own_thread(self._places.mount_device, volume.name, user, device)
            beside, copies = None, copies and is_first
        else:
            make_data_folder(path)
        with ExitStack() as opened:
            try:
                descriptor = await in_own_thread(opened.enter_context, opened_inside(path, options.subpath or "."))
            except FileNotFoundError:
                raise VolumeError(f"it does not contain the subpath {options.subpath}: create it first") from None
            if copies:
                await first_copy.fill(descriptor, rootfs, mount.target, beside)
            if options.subpath:
                return await in_own_thread(self._places.mount_subpath, volume.name, user, descriptor)
        return path


def volume_mounts(spec: ContainerSpec, image_config: Mapping[str, Any]) -> list[Mount]:
    """Return the spec's volumes, and an unnamed one for each VOLUME of the image that no mount replaces."""
    tmpfs = (text.partition(":")[0] for text in (spec.run_options or RunOptions()).tmpfs)
    taken = {normal_target(target) for target in (*tmpfs, *(mount.target for mount in spec.mounts))}
    declared = {normal_target(target) for target in image_config.get("Volumes") or ()}
    own = [mount for mount in spec.mounts if mount.type == MountType.VOLUME]
    return own + [Mount(MountType.VOLUME, target=target) for target in sorted(declared - taken)]


def unnamed_folders(spec: ContainerSpec, image_config: Mapping[str, Any], folder: Path) -> dict[str, Path]:
    """Return the data folders of the unnamed volumes without driver options, by their targets."""
    folders = {}
    for number, mount in enumerate(volume_mounts(spec, image_config)):
        volume = _unnamed(mount, folder, number)
        if not mount.source and not volume.options:
            folders[normal_target(mount.target)] = volume.data
    return folders


def _unnamed(mount: Mount, folder: Path, number: int) -> Volume:
    options = (mount.volume or VolumeOptions()).driver_options
    return Volume(f".{folder.name}-{number}", folder / "volumes" / str(number), {}, options)


@contextmanager
def _task_errors(mount: Mount) -> Iterator[None]:
    failure = f"cannot provide volume {mount.source or '(unnamed)'} at {mount.target}"
    try:
        yield
    except OSError as error:
        raise TaskError(f"{failure}: {error.strerror}") from error
    except VolumeError as error:
        raise TaskError(f"{failure}: {error}") from error
