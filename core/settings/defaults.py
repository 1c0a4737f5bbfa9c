"""The default values of a task's spec."""

from dataclasses import replace

from core.model import (
    BindOptions,
    ContainerSpec,
    DNSConfig,
    HealthCheck,
    Mount,
    Placement,
    Privileges,
    ResourceRequirements,
    Resources,
    RestartPolicy,
    SELinuxContext,
    TaskSpec,
    TmpfsOptions,
    VolumeOptions,
)
from core.timing import RESTART_DELAY, STOP_GRACE_PERIOD

_TMPFS_MODE = 0o1777


def grace_period(spec: ContainerSpec) -> int:
    return STOP_GRACE_PERIOD if spec.stop_grace_period is None else spec.stop_grace_period


def without_defaults(spec: TaskSpec) -> TaskSpec:
    """Return `spec` without explicit default values, so that two specs with the same meaning are equal."""
    return replace(
        spec,
        container=_container(spec.container),
        resources=_none_if(_resources(spec.resources), ResourceRequirements()),
        restart=_none_if(_restart(spec.restart), RestartPolicy()),
        placement=_none_if(spec.placement, Placement()),
        runtime="" if spec.runtime == "container" else spec.runtime,
        node_networks=() if spec.node_networks == ("bridge",) else spec.node_networks,
    )


def _none_if[T](value: T | None, default: T) -> T | None:
    return None if value == default else value


def _container(spec: ContainerSpec) -> ContainerSpec:
    return replace(
        spec,
        stop_grace_period=_none_if(spec.stop_grace_period, STOP_GRACE_PERIOD),
        isolation="" if spec.isolation == "default" else spec.isolation,
        dns=_none_if(spec.dns, DNSConfig()),
        health_check=_none_if(spec.health_check, HealthCheck()),
        mounts=tuple(_mount(mount) for mount in spec.mounts),
        privileges=_none_if(_privileges(spec.privileges), Privileges()),
    )


def _mount(mount: Mount) -> Mount:
    bind, volume, tmpfs = mount.bind, mount.volume, mount.tmpfs
    if bind is not None and bind.propagation == "rprivate":
        bind = replace(bind, propagation="")
    if volume is not None and volume.driver == "local":
        volume = replace(volume, driver="")
    if tmpfs is not None and tmpfs.mode == _TMPFS_MODE:
        tmpfs = replace(tmpfs, mode=0)
    return replace(
        mount,
        consistency="" if mount.consistency == "default" else mount.consistency,
        bind=_none_if(bind, BindOptions()),
        volume=_none_if(volume, VolumeOptions()),
        tmpfs=_none_if(tmpfs, TmpfsOptions()),
    )


def _privileges(privileges: Privileges | None) -> Privileges | None:
    if privileges is None:
        return None
    return replace(
        privileges,
        selinux=_none_if(privileges.selinux, SELinuxContext()),
        seccomp="" if privileges.seccomp == "default" else privileges.seccomp,
        apparmor="" if privileges.apparmor == "default" else privileges.apparmor,
    )


def _resources(requirements: ResourceRequirements | None) -> ResourceRequirements | None:
    if requirements is None:
        return None
    return replace(
        requirements,
        limits=_none_if(requirements.limits, Resources()),
        reservations=_none_if(requirements.reservations, Resources()),
        memory_swappiness=_none_if(requirements.memory_swappiness, -1),
    )


def _restart(policy: RestartPolicy | None) -> RestartPolicy | None:
    if policy is None:
        return None
    return replace(policy, delay=_none_if(policy.delay, RESTART_DELAY), window=_none_if(policy.window, 0))
