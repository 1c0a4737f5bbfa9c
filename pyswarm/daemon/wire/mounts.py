"""Mounts of a container."""

from posixpath import isabs

from core.model import BindOptions, Mount, MountType, TmpfsOptions, VolumeOptions
from pyswarm.common import api
from pyswarm.common.json_objects import omit_none, omit_zero
from pyswarm.daemon.wire.fields import INT32_MAX, Fields
from pyswarm.daemon.wire.json_types import sorted_by_key
from pyswarm.daemon.wire.names import MOUNT_TYPES, api_name


def read_mount(fields: Fields) -> Mount:
    """Return the mount. The default type is a bind mount if the source is an absolute path, otherwise a volume."""
    fields.refuse("ImageOptions", "ClusterOptions")
    source = fields.text("Source")
    return Mount(
        type=fields.choice("Type", MOUNT_TYPES, MountType.BIND if isabs(source) else MountType.VOLUME),
        source=source,
        target=fields.text("Target"),
        read_only=fields.flag("ReadOnly"),
        consistency=fields.text("Consistency"),
        bind=_read_bind(fields.child("BindOptions")),
        volume=_read_volume(fields.child("VolumeOptions")),
        tmpfs=_read_tmpfs(fields.child("TmpfsOptions")),
        project_path=fields.text("ProjectPath"),
        files=fields.text("Files"),
    )


def show_mount(mount: Mount) -> api.Mount:
    return {
        "Type": api_name(mount.type),
        **omit_zero(
            Source=mount.source,
            Target=mount.target,
            ReadOnly=mount.read_only,
            Consistency=mount.consistency,
            ProjectPath=mount.project_path,
            Files=mount.files,
        ),
        **omit_none(
            BindOptions=_show_bind(mount.bind) if mount.bind else None,
            VolumeOptions=_show_volume(mount.volume) if mount.volume else None,
            TmpfsOptions=_show_tmpfs(mount.tmpfs) if mount.tmpfs else None,
        ),
    }


def _read_bind(fields: Fields | None) -> BindOptions | None:
    if fields is None:
        return None
    fields.refuse("ReadOnlyNonRecursive", "ReadOnlyForceRecursive")
    return BindOptions(
        propagation=fields.text("Propagation"),
        non_recursive=fields.flag("NonRecursive"),
        create_mountpoint=fields.flag("CreateMountpoint"),
        selinux=fields.text("SELinux"),
    )


def _show_bind(bind: BindOptions) -> api.BindOptions:
    return omit_zero(
        Propagation=bind.propagation,
        NonRecursive=bind.non_recursive,
        CreateMountpoint=bind.create_mountpoint,
        SELinux=bind.selinux,
    )


def _read_volume(fields: Fields | None) -> VolumeOptions | None:
    if fields is None:
        return None
    driver = fields.child("DriverConfig")
    return VolumeOptions(
        no_copy=fields.flag("NoCopy"),
        labels=fields.labels("Labels"),
        driver=driver.text("Name") if driver else "",
        driver_options=driver.labels("Options") if driver else frozendict(),
        subpath=fields.text("Subpath"),
    )


def _show_volume(volume: VolumeOptions) -> api.VolumeOptions:
    return omit_zero(
        NoCopy=volume.no_copy,
        Labels=sorted_by_key(volume.labels),
        Subpath=volume.subpath,
        DriverConfig=omit_zero(Name=volume.driver, Options=sorted_by_key(volume.driver_options)),
    )


def _read_tmpfs(fields: Fields | None) -> TmpfsOptions | None:
    if fields is None:
        return None
    return TmpfsOptions(
        size_bytes=fields.integer("SizeBytes"),
        mode=fields.integer("Mode", high=INT32_MAX),
        options=tuple("=".join(option) for option in fields.text_lists("Options")),
    )


def _show_tmpfs(tmpfs: TmpfsOptions) -> api.TmpfsOptions:
    options = [option.split("=", 1) for option in tmpfs.options]
    return omit_zero(SizeBytes=tmpfs.size_bytes, Mode=tmpfs.mode, Options=options)
