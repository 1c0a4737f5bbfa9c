"""Checks the agents' status reports, and stores them."""

import ipaddress
from collections.abc import Mapping
from dataclasses import replace
from functools import lru_cache

from core.codec import decode
from core.errors import InvalidArgument, PermissionDenied
from core.model import HiddenFiles, Task, TaskState, TaskStatus
from core.settings.ready import MAX_OPEN_PORTS
from core.settings.smoke_tests import MAX_OUTPUT
from core.text import printable
from manager.state.store import Transaction, View
from proto import dispatcher_pb2 as pb

MAX_TEXT = 1_000
"""The maximum length of a status's message or error, in characters. Longer texts are cut."""
_MAX_NAME = 256
"""The maximum size of a port's name or a container's id in bytes."""
_MAX_PORTS = 1_000
_MAX_VOLUMES = 10
_PORT_SIZE = 32
"""The approximate size of a port in a status, in bytes. The port's name is not included."""


def read_report(report: pb.StatusReport, node_id: str, view: View) -> dict[str, TaskStatus]:
    """Return the reported statuses that change a task, by task id.

    If a manager is busy, agents repeat their reports. Then most statuses are already stored, and need no write.

    Raises PermissionDenied for another node's task, and InvalidArgument for an invalid status.
    """
    statuses = {}
    for update in report.updates:
        task = view.task(update.task_id)
        if task is None:
            continue
        if task.node_id != node_id:
            raise PermissionDenied(f"task {task.id} is not assigned to node {node_id}")
        status = _checked(decode(TaskStatus, update.status))
        if _changes(status, task):
            statuses[task.id] = status
    return statuses


def record_statuses(tx: Transaction, node_id: str, statuses: Mapping[str, TaskStatus]) -> None:
    """Store the statuses that change a task of the node."""
    for task_id, status in statuses.items():
        task = tx.task(task_id)
        if task is None or task.node_id != node_id:
            continue
        if _changes(status, task):
            tx.change(task, status=status)


def _changes(status: TaskStatus, task: Task) -> bool:
    """Return whether the reported status must be stored. A task's state never goes back.

    For a task that is being stopped, a status with the same state as the stored one is not stored, because each change
    of the task restarts the time limit for the stop.
    """
    if status.state is task.status.state:
        return status != task.status and task.desired_state < TaskState.SHUTDOWN
    return status.state > task.status.state


def size_of(status: TaskStatus) -> int:
    texts = (status.message, status.err, status.output, *(port.name + port.host_ip for port in status.ports))
    return sum(_bytes(text) for text in texts) + _PORT_SIZE * len(status.ports)


def _bytes(text: str) -> int:
    return len(text.encode())


def _checked(status: TaskStatus) -> TaskStatus:
    if not TaskState.ASSIGNED <= status.state <= TaskState.REJECTED:
        raise InvalidArgument(f"{status.state.name} is not a state that an agent reports")
    if _bytes(status.shortage) > _MAX_NAME:
        raise InvalidArgument("the name of a shortage is too long")
    if _bytes(status.code) > _MAX_NAME:
        raise InvalidArgument("the code of a status is too long")
    container = status.container
    if container is not None:
        if _bytes(container.container_id) > _MAX_NAME:
            raise InvalidArgument("the id of a container is too long")
        if container.address:
            _check_address(container.address)
        if container.image_volumes:  # an image decides these, so they are cut and not refused
            paths = tuple(path for path in container.image_volumes if _bytes(path) <= _MAX_NAME)[:_MAX_VOLUMES]
            status = replace(status, container=replace(container, image_volumes=paths))
    if status.container is not None and status.container.hidden_files:
        hidden = tuple(map(_shortened, status.container.hidden_files[:_MAX_VOLUMES]))
        status = replace(status, container=replace(status.container, hidden_files=hidden))
    if status.container is not None and _bytes(status.container.stop_signal) > _MAX_NAME:
        status = replace(status, container=replace(status.container, stop_signal=""))
    if (readiness := status.readiness) is not None:
        if max(len(readiness.open_ports), len(readiness.udp_ports)) > MAX_OPEN_PORTS:
            raise InvalidArgument("a status has too many open ports")
        if readiness.address:
            _check_address(readiness.address)
    texts = (text for port in status.ports for text in (port.name, port.host_ip))
    if len(status.ports) > _MAX_PORTS or any(_bytes(text) > _MAX_NAME for text in texts):
        raise InvalidArgument("a status has too many ports, or the name of a port is too long")
    if status.output:
        status = replace(status, output=printable(status.output)[-MAX_OUTPUT:])
    return replace(status, message=_shared(status.message[:MAX_TEXT]), err=status.err[:MAX_TEXT])


def _shortened(hidden: HiddenFiles) -> HiddenFiles:
    return HiddenFiles(hidden.volume[:_MAX_NAME], hidden.target[:_MAX_NAME], hidden.count, hidden.example[:_MAX_NAME])


@lru_cache(maxsize=64)
def _shared(message: str) -> str:
    """Return one object for equal messages. This saves memory in clusters with 100,000 tasks."""
    return message


def _check_address(address: str) -> None:
    try:
        ipaddress.ip_address(address)
    except ValueError:
        raise InvalidArgument("the address of a container is not an IP address") from None
