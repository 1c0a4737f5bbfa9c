"""Answers the docker command's requests for the nodes of a long list of tasks.

`docker service ps` lists the tasks, and then requests each task's node to print its name. A follower normally asks the
leader before each answer, which takes several times as long as the answer itself. Here, the list of tasks has already
waited for all changes that were acknowledged before the command started. So the manager answers from its own store.
"""

import asyncio
from collections.abc import Iterable
from dataclasses import dataclass
from time import monotonic
from weakref import WeakKeyDictionary

from aiohttp import web

from core.model import Node, Role, Task
from manager.control.overlaps import with_overlaps
from pyswarm.daemon.http.request import NODE
from worker.engine_calls.compatibility import DOCKER_COMMAND

MANY_NODES = 100
"""With fewer nodes in a list, the command is fast anyway."""
LONGEST_PAUSE = 5.0
"""Seconds without a request after which the command has probably ended. A proxy may then reuse its connection."""


@dataclass(slots=True)
class _Listed:
    node_ids: set[str]
    """The nodes that the command has not requested yet."""
    used_at: float


_listed: WeakKeyDictionary[asyncio.Task[None], _Listed] = WeakKeyDictionary()
"""The keys are the asyncio tasks that serve the connections."""


def remember_nodes(request: web.Request, tasks: Iterable[Task]) -> None:
    """Remember the nodes of `tasks` for the next requests on the same connection. Call this after sending the tasks."""
    if _is_from_command(request) and len(node_ids := {task.node_id for task in tasks}) >= MANY_NODES:
        _listed[request.task] = _Listed(node_ids, monotonic())


def take_node(request: web.Request, node_id: str) -> Node | None:
    """Return the node if it is remembered, and forget it.

    Return None for managers, because only the leader knows their status.
    """
    listed, now = _listed.get(request.task), monotonic()
    if listed is None or node_id not in listed.node_ids:
        return None
    if now > listed.used_at + LONGEST_PAUSE or not _is_from_command(request):
        del _listed[request.task]
        return None
    listed.node_ids.remove(node_id)
    listed.used_at = now
    view = request.app[NODE].view()
    if view is None or (node := view.node(node_id)) is None or node.role is Role.MANAGER or node.manager is not None:
        return None
    return with_overlaps([node], view.networks())[0]


def _is_from_command(request: web.Request) -> bool:
    """Return whether the client is the docker command. Other clients may wait for changes after the list."""
    return DOCKER_COMMAND.match(request.headers.get("User-Agent", "")) is not None
