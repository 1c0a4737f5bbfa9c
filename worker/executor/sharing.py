"""Decides what a sidecar's container gets from its main container, in the same way for every backend."""

import posixpath
from collections.abc import Collection
from dataclasses import replace
from pathlib import PurePath

from core.model import ContainerSpec, Mount, RunOptions, Task
from core.settings.sidecars import NETWORK, PID, VOLUMES, VOLUMES_READ_ONLY
from worker.executor.containers import NewContainer

SHAREABLE = "shareable"
"""The IPC mode of a container whose IPC namespace and /dev/shm other containers can use."""


def shares(task: Task, part: str) -> bool:
    """Return whether the task is a sidecar that shares `part` with its main task."""
    return task.main is not None and part in task.main.shares


def has_volumes(parts: Collection[str]) -> bool:
    return VOLUMES in parts or VOLUMES_READ_ONLY in parts


def has_own_network(task: Task) -> bool:
    return "host" not in task.spec.node_networks and not shares(task, NETWORK)


def with_shareable_ipc(task: Task) -> Task:
    """Return the task with the IPC mode `SHAREABLE`, if it has an IPC namespace of its own."""
    container = task.spec.container
    options = container.run_options or RunOptions()
    if options.ipc not in ("", "private"):
        return task
    return _with_container(task, replace(container, run_options=replace(options, ipc=SHAREABLE)))


def with_hostname(task: Task) -> Task:
    """Return the task with the host name of its data in its spec."""
    return _with_container(task, replace(task.spec.container, hostname=task.hostname)) if task.hostname else task


def as_sidecar(task: Task) -> Task:
    """Return the task without `init` if it shares the pid namespace, which has its first process already."""
    return _with_container(task, replace(task.spec.container, init=False)) if shares(task, PID) else task


def is_inherited(new: NewContainer, source: str, target: str) -> bool:
    """Return whether a sidecar gets this volume or bind mount of its main container.

    It never gets secrets and configs. Its own mounts replace those with the same target.
    """
    if new.main is None or new.task.main is None or not has_volumes(new.task.main.shares):
        return False
    spec = new.task.spec.container
    tmpfs = (text.partition(":")[0] for text in (spec.run_options or RunOptions()).tmpfs)
    own = (*tmpfs, *(mount.target for mount in (*spec.mounts, *new.files)))
    return not PurePath(source).is_relative_to(new.main.files) and normal_target(target) not in map(normal_target, own)


def normal_target(target: str) -> str:
    return posixpath.normpath("/" + target.lstrip("/"))


def with_mounts(task: Task, further: Collection[Mount]) -> Task:
    container = task.spec.container
    return _with_container(task, replace(container, mounts=(*container.mounts, *further))) if further else task


def _with_container(task: Task, container: ContainerSpec) -> Task:
    return replace(task, spec=replace(task.spec, container=container))
