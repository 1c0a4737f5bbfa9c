"""Names the user who changes a service."""

from aiohttp import web

from pyswarm.daemon.http.audit import sender
from pyswarm.daemon.http.request import node_of
from pyswarm.daemon.task_lookup import hostname


def author(request: web.Request) -> str:
    """Return the user, this manager and the client program, for `Service.changed_by`."""
    node = node_of(request)
    view, node_id = node.view(), node.status().node_id
    return sender(request, hostname(view, node_id) if view is not None else node_id)
