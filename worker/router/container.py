"""Completes the spec of a router task, so that any image with `haproxy` in its PATH can run it."""

from dataclasses import replace
from pathlib import Path

from core.model import HealthCheck, Mount, MountType, Privileges, RunOptions, Task
from core.settings.proxy_protocol import router_proxy_port
from core.settings.routes import HTTP_PORT, HTTPS_PORT
from worker.router import config

USER = 65529
"""Also the group. Distributions and systemd assign this id to nobody, so no other process can read HAProxy's memory."""
FOLDER_SIZE = 256 << 20
FOLDER_FILES = 20_000
_CPU_SHARES = 8192
"""Other containers have 1,024. The OOM score is set after the start, because some hosts forbid a negative one."""
_SYSCTLS = {"net.ipv4.tcp_retries2": "4"}
"""A request on an open connection to a lost node then fails after 6 s instead of 15 minutes.
HAProxy 2.6 accepts no `tcp-ut` for a server that is added at run time."""


def with_haproxy(task: Task, task_folder: Path) -> Task:
    """Return the task with the command, the mounts and the restrictions that its container gets."""
    ports = (HTTP_PORT, HTTPS_PORT)
    variables = config.environment("*", *ports, *map(router_proxy_port, ports))
    container = replace(
        task.spec.container,
        command=config.COMMAND,
        args=(),
        env=tuple(f"{name}={value}" for name, value in variables.items()),
        dir=config.FOLDER,
        user=f"{USER}:{USER}",
        stop_signal="SIGUSR1",  # HAProxy then finishes its requests
        mounts=(
            _mount(task_folder, config.CONFIG_FOLDER, read_only=True),
            _mount(task_folder, config.SOCKET_FOLDER, read_only=False),
        ),
        read_only=True,
        health_check=HealthCheck(test=("NONE",)),
        sysctls=frozendict(_SYSCTLS),
        cap_drop=("ALL",),
        privileges=Privileges(no_new_privileges=True),
        run_options=RunOptions(cpu_shares=_CPU_SHARES),
    )
    return replace(task, spec=replace(task.spec, container=container))


def _mount(task_folder: Path, name: str, read_only: bool) -> Mount:
    return Mount(MountType.BIND, str(task_folder / name), f"{config.FOLDER}/{name}", read_only=read_only)
