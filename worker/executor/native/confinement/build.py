"""Reads the facts for a container's configuration, and builds it. All functions block, and raise TaskError."""

import shutil
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

from core.logs import logger
from core.model import Mount, MountType, RunOptions, Task
from core.settings.labels import TEAM
from worker.executor.native.confinement import apparmor
from worker.executor.native.confinement.config import oci_config
from worker.executor.native.confinement.facts import Found, Place, Source
from worker.executor.native.confinement.host import device_nodes, disk_numbers, propagation_of, this_host
from worker.executor.native.confinement.limits import unsupported_tuning
from worker.executor.native.confinement.process import further_process, has_init
from worker.executor.native.confinement.root import (
    check_teams_targets,
    make_folders,
    prepare_root,
    prepare_targets,
    user_in,
)
from worker.executor.native.mounts import require_source
from worker.executor.sharing import normal_target
from worker.task_errors import TaskError

INIT_PROGRAM = "tini-static"
log = logger("worker.native")


def build_config(task: Task, image: Mapping[str, Any], place: Place) -> dict[str, Any]:
    """Prepare the root, the sources of bind mounts and AppArmor for the task, and return the content of config.json.

    `image` is the part `config` of the image's configuration. The task's templates must be filled in.
    """
    spec, host = task.spec.container, this_host()
    options = spec.run_options or RunOptions()
    try:
        prepare_root(place.rootfs)
        found = Found(
            user=user_in(place.rootfs, spec.user or image.get("User") or "", spec.groups),
            devices=device_nodes(options),
            disks=disk_numbers(options),
            sources={mount.source: _source(mount) for mount in spec.mounts if mount.type == MountType.BIND},
            init=_init_program() if has_init(spec) else "",
        )
        config = oci_config(task, image, host, place, found)
        if TEAM in spec.labels:
            check_teams_targets(place.rootfs, set(map(normal_target, place.volumes)), config["mounts"])
        prepare_targets(place.rootfs, config["mounts"], config["process"]["cwd"])
        if profile := config["process"].get("apparmorProfile"):
            apparmor.provide(profile)
    except OSError as error:
        raise TaskError(f"cannot prepare the container: {error}") from error
    if ignored := unsupported_tuning(options, host):
        log.warning("this node does not support all options of a service", task=task.id, options=ignored)
    return config


def exec_process(
    task: Task,
    config: Mapping[str, Any],
    command: Iterable[str],
    *,
    user: str = "",
    env: Iterable[str] = (),
    folder: str = "",
    tty: bool = False,
    privileged: bool = False,
) -> dict[str, Any]:
    """Return the content of the file for the runtime's `exec --process`. This only blocks if `user` is given."""
    return further_process(
        config["process"],
        command,
        env=env,
        folder=folder,
        tty=tty,
        user=user_in(Path(config["root"]["path"]), user, task.spec.container.groups) if user else None,
        capabilities=this_host().capabilities if privileged else None,
    )


def _source(mount: Mount) -> Source:
    """Create the source of a bind mount if the mount asks for that, and describe it."""
    require_source(mount)
    source = Path(mount.source)
    if not source.exists():
        make_folders(source)
    return Source(source.is_dir(), propagation_of(mount.source))


def _init_program() -> str:
    if path := shutil.which(INIT_PROGRAM):
        return path
    raise TaskError(f"the option init needs the program {INIT_PROGRAM}: install the package tini on this node")
