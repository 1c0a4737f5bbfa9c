"""Answers the docker command's requests for the nodes of a long list of tasks.

`docker service ps` lists the tasks, and then requests each task's node to print its name. A follower normally asks the
leader before each answer, which takes several times as long as the answer itself. Here, the list of tasks has already
waited for all changes that were acknowledged before the command started. So the manager answers from its own store.
"""

import asyncio
from collections.abc import Iterable
from weakref import WeakKeyDictionary

from aiohttp import web

from core.model import Node, Role, Task
from manager.control.overlaps import with_overlaps
from pyswarm.engineapi.compatibility import DOCKER_COMMAND
from pyswarm.engineapi.request import NODE

MANY_NODES = 100
"""With fewer nodes in a list, the command is fast anyway."""

_listed: WeakKeyDictionary[asyncio.Task[None], set[str]] = WeakKeyDictionary()
"""Maps the task that serves a connection to the ids of the nodes that its client has not requested yet."""


def remember_nodes(request: web.Request, tasks: Iterable[Task]) -> None:
    """Remember the nodes of `tasks` for later requests on the same connection.

    Other clients than the docker command keep their connections for long, so they could miss newer changes.
    """
    if DOCKER_COMMAND.match(request.headers.get("User-Agent", "")):
        node_ids = {task.node_id for task in tasks}
        if len(node_ids) >= MANY_NODES:
            _listed[request.task] = node_ids


def take_node(request: web.Request, node_id: str) -> Node | None:
    """Return a remembered node, once. Return None for all other nodes and for managers, whose status the leader has."""
    node_ids = _listed.get(request.task, set())
    if node_id not in node_ids:
        return None
    node_ids.remove(node_id)
    view = request.app[NODE].view()
    if view is None or (node := view.node(node_id)) is None or node.role is Role.MANAGER or node.manager is not None:
        return None
    return with_overlaps([node], view.networks())[0]
