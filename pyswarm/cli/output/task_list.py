"""Task lists of `service ps` and `node ps`."""

import time
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from itertools import batched

from core.host_addresses import with_address
from pyswarm.cli.output.printing import Listing, print_listing
from pyswarm.cli.output.template import Row
from pyswarm.cli.parsing.commands import CommandFunction
from pyswarm.cli.parsing.options import listing_flags, no_resolve_option, no_trunc_option
from pyswarm.client.connection import ApiPath, Client, path_to
from pyswarm.client.errors import ApiError
from pyswarm.client.formatting import (
    capitalised,
    ellipsis,
    natural_sort_key,
    seconds_of,
    short_id,
    short_image_name,
)
from pyswarm.client.texts.services import task_name
from pyswarm.client.texts.workloads import zoned_time
from pyswarm.common import api
from pyswarm.common.durations import duration_in_words

_NODES, _SERVICES = ApiPath[list[api.Node]]("/nodes"), ApiPath[list[api.Service]]("/services")
_ERROR_LENGTH = 30
_IDS_PER_REQUEST = 500
LISTING = Listing(
    headings={
        "ID": "ID",
        "Name": "NAME",
        "Image": "IMAGE",
        "Node": "NODE",
        "DesiredState": "DESIRED STATE",
        "CurrentState": "CURRENT STATE",
        "Error": "ERROR",
        "Ports": "PORTS",
    },
    raw={
        "id": "ID",
        "name": "Name",
        "image": "Image",
        "node": "Node",
        "desired_state": "DesiredState",
        "current_state": "CurrentState",
        "error": "Error",
        "ports": "Ports",
    },
)


class Names:
    """Looks up the names of nodes and services, and caches them.

    If an object was removed or its name cannot be read, its id is used as the name.
    """

    def __init__(self, client: Client, resolve: bool = True) -> None:
        self._client = client
        self._resolve = resolve
        self._cache: dict[str, str] = {}
        self.down: set[str] = set()
        """The ids of the nodes that were looked up and are down."""

    def look_up(self, tasks: Sequence[api.Task]) -> None:
        """Look up the nodes and services of `tasks` with few requests."""
        self._look_up(_NODES, {task.get("NodeID", "") for task in tasks}, self._node_name)
        self._look_up(_SERVICES, {task["ServiceID"] for task in tasks}, _service_name)

    def node(self, node_id: str) -> str:
        return self._name(_NODES, node_id, self._node_name)

    def service(self, service_id: str) -> str:
        return self._name(_SERVICES, service_id, _service_name)

    def _look_up[T: (api.Node, api.Service)](
        self, collection: ApiPath[list[T]], identifiers: set[str], name_of: Callable[[T], str]
    ) -> None:
        wanted = sorted(identifiers.difference(self._cache, [""]))
        if not self._resolve or len(wanted) < 2:
            return
        self._cache.update(zip(wanted, wanted, strict=True))  # the id replaces the name of a removed object
        with suppress(ApiError, KeyError):
            for ids in batched(wanted, _IDS_PER_REQUEST, strict=False):
                found = self._client.get(collection, {"filters": {"id": dict.fromkeys(ids, True)}})
                self._cache.update((item["ID"], name_of(item)) for item in found)

    def _name[T: (api.Node, api.Service)](
        self, collection: ApiPath[list[T]], identifier: str, name_of: Callable[[T], str]
    ) -> str:
        if not self._resolve or not identifier:
            return identifier
        if identifier not in self._cache:
            try:
                self._cache[identifier] = name_of(self._client.get(path_to(collection, identifier)))
            except ApiError, KeyError:
                self._cache[identifier] = identifier
        return self._cache[identifier]

    def _node_name(self, node: api.Node) -> str:
        if node.get("Status", {}).get("State") == "down":
            self.down.add(node["ID"])
        return str(node["Spec"].get("Name") or node["Description"]["Hostname"])


def _service_name(service: api.Service) -> str:
    return service["Spec"]["Name"]


def task_flags[F: CommandFunction](command: F) -> F:
    """Add the flags of `ps` to a command. All but --filter are passed on to `print_tasks`."""
    return listing_flags(no_trunc_option(no_resolve_option(command)))


def print_tasks(
    client: Client, tasks: Sequence[api.Task], template: str, quiet: bool, no_trunc: bool, no_resolve: bool
) -> None:
    names = Names(client, not no_resolve)
    names.look_up(tasks)
    nodes = {task.get("NodeID", ""): names.node(task.get("NodeID", "")) for task in tasks}
    named = [(task_name(task, names.service(task["ServiceID"])), _marked(task, names.down)) for task in tasks]
    rows = task_rows(named, nodes, time.time(), LISTING.is_table(template, quiet), no_trunc)
    print_listing(LISTING, rows, template, quiet)


def _marked(task: api.Task, down: Collection[str]) -> api.Task:
    """Add an error to a task that is said to run on a node that is down. The node cannot report its end."""
    if task.get("NodeID") not in down or task["Status"]["State"] != "running":
        return task
    return {**task, "Status": {**task["Status"], "Err": "node is down"}}


def task_rows(
    named: Sequence[tuple[str, api.Task]], nodes: dict[str, str], now: float, indent: bool, whole: bool
) -> list[Row]:
    """Return rows for (name, task) pairs, sorted by name and then from new to old.

    With `indent`, the names of a slot's older tasks begin with ` \\_ `, canaries are marked, and cron runs have their
    scheduled time. With `whole`, ids, images and errors are not shortened. `now` is in seconds since 1970.
    """
    rows: list[Row] = []
    before = None
    if indent:
        named = [(f"{name} (canary)" if task.get("Canary") else name, task) for name, task in named]
    for slot, task in sorted(named, key=_position):
        name = f"{slot} ({zoned_time(task['ScheduledAt'])})" if indent and "ScheduledAt" in task else slot
        mark = " \\_ " if indent and name == before else ""
        before = name
        rows.append(_row(task, mark + name, nodes.get(task.get("NodeID", ""), ""), now, whole))
    return rows


def _position(named: tuple[str, api.Task]) -> tuple[object, ...]:
    """Return the sort key of a task. The runs of a cron job are sorted from new to old, whatever their nodes."""
    name, task = named
    scheduled = seconds_of(task.get("ScheduledAt", ""))
    group = name.rpartition(".")[0] if scheduled else name
    return natural_sort_key(group), -scheduled, natural_sort_key(name), -seconds_of(task["CreatedAt"])


def _row(task: api.Task, name: str, node: str, now: float, whole: bool) -> Row:
    status = task["Status"]
    error = status.get("Err", "")
    shown = error if whole else ellipsis(error, _ERROR_LENGTH)
    shown = shown or status.get("Warning", "")  # it is not shortened, because it ends with the remedy
    image = task["Spec"]["ContainerSpec"]["Image"]
    ports = (status.get("PortStatus") or {}).get("Ports") or []
    age = duration_in_words(now - seconds_of(status["Timestamp"])).lower()
    return Row(
        ID=task["ID"] if whole else short_id(task["ID"]),
        Name=name,
        Image=image if whole else short_image_name(image),
        Node=node,
        DesiredState=capitalised(task["DesiredState"]),
        CurrentState=f"{capitalised(status['State'])} {age} ago",
        Error=f'"{shown}"' if shown else "",
        Ports=",".join(map(_port, ports)),
    )


def _port(port: api.Port) -> str:
    published = with_address(port.get("HostIP", ""), port.get("PublishedPort", 0), "*:")
    return f"{published}->{port['TargetPort']}/{port['Protocol']}"
