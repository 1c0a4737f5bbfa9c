"""Docker's lists of containers and volumes for a user who is no admin.

They come from the user's part of the store, and cover all nodes. No engine is asked.
"""

from typing import NoReturn

from aiohttp import web

from core.clock import SECOND
from core.errors import NotFound
from core.model import Task, TaskState, Volume
from manager.control.filters import has_labels
from manager.rules.tasks import counts_as_running
from manager.state.store import View
from pyswarm.common.durations import duration_in_words
from pyswarm.common.http import json_response
from pyswarm.daemon.http.container_list import CONTAINER_FILTERS, ListedContainer, select_containers
from pyswarm.daemon.http.request import control, supported_filters
from pyswarm.daemon.task_lookup import container_of
from pyswarm.daemon.wire.json_types import Json
from pyswarm.daemon.wire.task_containers import show_endpoints, show_listed_ports, show_mount_points
from worker.executor.labels import task_labels

_OWNER = "a team's list"
_FILTERS = {*CONTAINER_FILTERS, "label"} - {"health"}


async def list_containers(request: web.Request) -> web.Response:
    """Return the containers of the user's tasks, the newest first."""
    wanted = supported_filters(request, _FILTERS, _OWNER)
    view, now = await control(request).read_state()
    tasks = sorted(view.tasks(), key=lambda task: -task.meta.created_at)
    found = [_listed(view, task, now) for task in tasks if container_of(task.status)]
    return json_response(select_containers(request, found, wanted))


def _listed(view: View, task: Task, now: int) -> ListedContainer:
    spec = task.spec.container
    state, status = _state_of(view, task, now)
    is_up = state == "running"
    names = {network.id: network.spec.name for network in view.networks()}
    cluster_id = view.cluster.id if view.cluster else ""
    shown: Json = {
        "Id": container_of(task.status),
        "Names": [f"/{task.name}"],
        "Image": spec.image,
        "Command": " ".join((*spec.command, *spec.args)),
        "Created": task.meta.created_at // SECOND,
        "Ports": show_listed_ports(task.status.ports if is_up else ()),
        "Labels": {**spec.labels, **task_labels(task, cluster_id, task.node_id)},
        "State": state,
        "Status": status,
        "NetworkSettings": {"Networks": show_endpoints(task, names, is_up)},
        "Mounts": show_mount_points(spec.mounts),
    }
    return ListedContainer(shown, is_up)


def _state_of(view: View, task: Task, now: int) -> tuple[str, str]:
    """Return Docker's state of the container, and the column STATUS."""
    status = task.status
    assert status.container is not None
    if status.state < TaskState.STARTING:
        return "created", "Created"
    if status.state is TaskState.STARTING:
        return "running", "Starting"
    if counts_as_running(view, task):
        return "running", f"Up {duration_in_words((now - (status.started_at or status.timestamp)) / SECOND)}"
    if status.state in (TaskState.RUNNING, TaskState.ORPHANED):
        return "dead", "Unknown (its node is down)"
    return "exited", f"Exited ({status.container.exit_code}) {duration_in_words((now - status.timestamp) / SECOND)} ago"


async def list_volumes(request: web.Request) -> web.Response:
    """Return the user's named volumes."""
    wanted = supported_filters(request, ("name", "label"), _OWNER)
    view, _ = await control(request).read_state()
    found = []
    for name, volume in sorted(_volumes(view).items()):
        has_name = any(part in name for part in wanted.get("name", ("",)))
        if has_name and has_labels(volume["Labels"], wanted.get("label", ())):
            found.append(volume)
    return json_response({"Volumes": found, "Warnings": None})


async def inspect_volume(request: web.Request) -> web.Response:
    """Return one of the user's volumes."""
    name = request.match_info["ref"]
    view, _ = await control(request).read_state()
    volume = _volumes(view).get(name)
    if volume is None:
        raise NotFound(f"get {name}: no such volume")
    return json_response(volume)


def _volumes(view: View) -> dict[str, Json]:
    """Return the volumes by name, also those that only nodes know. The policy allows only the driver `local`."""
    labels: dict[str, dict[str, str]] = {}
    for node in view.nodes():
        if node.volumes:
            labels |= {local.name: {} for local in node.volumes.volumes}
    for volume in view.all(Volume):
        labels[volume.spec.name] = dict(volume.labels)
    return {name: {"Name": name, "Driver": "local", "Labels": own, "Scope": "local"} for name, own in labels.items()}


async def find_nothing(request: web.Request) -> NoReturn:
    """Respond that a node's image or plugin does not exist. `docker inspect` then tries the next kind of object."""
    raise NotFound(f"No such object: {request.match_info['ref']}")
