"""The calls about the whole node: ping and information."""

import os
import platform
import socket
import time
from collections import Counter

import psutil
from aiohttp import web

from core.linux import cgroups
from core.settings.engine_needs import NATIVE_LOG_OPTIONS
from pyswarm.common.http import json_response
from pyswarm.daemon.native.descriptions import status_of
from pyswarm.daemon.native.lookup import current_backend
from pyswarm.daemon.versions import PYSWARM_VERSION
from pyswarm.daemon.wire.json_types import show_time
from worker.executor.native.runtime import find_runtime
from worker.task_errors import TaskError


async def ping(request: web.Request) -> web.Response:
    return web.Response(text="OK")


async def info(request: web.Request) -> web.Response:
    """Return the fields of Docker's `/info` that have a meaning here. This also works outside a cluster."""
    backend = current_backend(request)
    containers = backend.containers.all() if backend else ()
    counts = Counter(status_of(container) for container in containers)
    runtime = ""
    images = 0
    warnings = []
    try:
        runtime = find_runtime()
        if backend:
            images = len(await backend.images.ids())
    except TaskError as error:
        warnings.append(f"WARNING: {error}")
    return json_response(
        {
            "ID": "",
            "Name": socket.gethostname(),
            "ServerVersion": PYSWARM_VERSION,
            "Labels": ["pyswarm.executor=native"],
            "Containers": counts.total(),
            "ContainersRunning": counts["running"],
            "ContainersPaused": counts["paused"],
            "ContainersStopped": counts["created"] + counts["exited"],
            "Images": images,
            "Driver": "overlay",
            "LoggingDriver": "json-file",
            "Plugins": {"Volume": ["local"], "Network": ["bridge", "host"], "Log": sorted(NATIVE_LOG_OPTIONS)},
            "CgroupDriver": "cgroupfs",
            "CgroupVersion": "2" if cgroups.layout() is cgroups.Layout.V2 else "1",
            "DefaultRuntime": runtime,
            "Runtimes": {runtime: {"path": runtime}} if runtime else {},
            "OSType": "linux",
            "OperatingSystem": _operating_system(),
            "KernelVersion": platform.release(),
            "Architecture": platform.machine(),
            "NCPU": os.cpu_count(),
            "MemTotal": psutil.virtual_memory().total,
            "SystemTime": show_time(time.time_ns()),
            "Warnings": warnings,
        }
    )


def _operating_system() -> str:
    try:
        return platform.freedesktop_os_release()["PRETTY_NAME"]
    except OSError:
        return "Linux"
