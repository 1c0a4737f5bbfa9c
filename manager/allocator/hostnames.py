"""Gives a task with data the host name of its predecessor. Some programs file their data under this name."""

import re
import zlib

from core.model import RunOptions, Service, Task, TaskState, Volume
from core.settings.sidecars import NETWORK
from core.settings.socket_mounts import is_engine_socket
from manager.rules.bindings import bindings_of
from manager.rules.data import data_mounts, reported_unnamed
from manager.rules.tasks import awaits_stop_of, is_live, neighbours
from manager.rules.update_order import is_safe
from manager.state.store import PENDING, View

SHORT_ID = 12
"""The length of a container's short id, which is its default host name."""
_LONGEST = 63


def hostname_for(view: View, task: Task) -> str:
    """Return the name of a new task; empty if its spec or its executor decides."""
    service = view.service(task.service_id)
    if service is None or not is_safe(view, service) or not _has_own_data(view, service, task):
        return ""
    others = [other for other in neighbours(view, task) if other.status.state >= TaskState.ASSIGNED]
    overlaps = task.is_on_trial or any(is_live(other) and not awaits_stop_of(task, other) for other in others)
    if overlaps or not _may_be_named(task):
        return ""
    others.sort(key=_recency, reverse=True)
    names = [*map(name_of, others), *(volume.task_hostname for volume in _own_volumes(view, service, task))]
    return next(filter(None, names), _first_name(task))


def _has_own_data(view: View, service: Service, task: Task) -> bool:
    mounts = data_mounts(view, service, task.slot or 1)
    if any(mount.writes and not mount.allows_writers for mount in mounts):
        return True
    return any(data.volume.slot == task.slot for data in reported_unnamed(view, service.id))


def _may_be_named(task: Task) -> bool:
    """Return false if the name is given, or if the program may look up its container by it."""
    container = task.spec.container
    if container.hostname or (container.run_options or RunOptions()).uts or task.job_iteration is not None:
        return False
    if "host" in task.spec.node_networks or (task.main is not None and NETWORK in task.main.shares):
        return False
    has_socket = any(is_engine_socket(mount.source) for mount in container.mounts)
    return not has_socket and not any(variable.startswith("DOCKER_HOST=") for variable in container.env)


def _recency(task: Task) -> tuple[bool, bool, int]:
    """Return a sort key. The last task to have had the slot runs, or was the last to change."""
    return is_live(task), task.meta.version == PENDING, task.meta.version


def name_of(task: Task) -> str:
    """Return the name that the task passes on; empty if its spec has one, or if it has had no container."""
    if task.spec.container.hostname:
        return ""
    container = task.status.container
    return task.hostname or (container.container_id[:SHORT_ID] if container else "")


def _own_volumes(view: View, service: Service, task: Task) -> list[Volume]:
    """Return the slot's volumes, without those whose name belongs to another service that still exists."""
    bindings = bindings_of(view, service, task.slot)
    volumes = (binding.volume for binding in bindings if binding.volume and not binding.is_shared)
    return [volume for volume in volumes if view.service_by_name(volume.service_name) in (None, service)]


def _first_name(task: Task) -> str:
    """Return a name like `shop-queue-1`. It is the same in each cluster, so it also suits a restored backup."""
    name = re.sub("[^a-z0-9]", "-", f"{task.service_name}-{task.slot or task.node_id}".lower())
    checksum = f"-{zlib.crc32(name.encode()):08x}"
    return name if len(name) <= _LONGEST else name[: _LONGEST - len(checksum)] + checksum
