"""Chooses the requests for the audit trail, which exists while the cluster has a gateway, a team or a user."""

import re

from aiohttp import web
from aiohttp.typedefs import Handler, Middleware

from core.late_imports import import_late
from core.model import Gateway, Team, User
from pyswarm.daemon.node_api import NodeApi
lazy from pyswarm.daemon.api.audited_request import AuditedRequest

_FIRST_CHANGE = re.compile(r"(/v[\d.]+)?/pyswarm/(teams/create|users/create|gateway/update)")


def audited(node: NodeApi) -> Middleware:
    """Return the outermost middleware. It takes `node`, because a user's request sees only a part of the cluster."""
    is_loaded = False

    @web.middleware
    async def middleware(request: web.Request, handler: Handler) -> web.StreamResponse:
        nonlocal is_loaded
        view = node.view()
        is_on = view is not None and any(map(view.all, (Gateway, Team, User)))
        if view is None or not (is_on or (request.method == "POST" and _FIRST_CHANGE.fullmatch(request.path))):
            return await handler(request)
        if not is_loaded:
            await import_late("pyswarm.daemon.api.audited_request")
            is_loaded = True
        return await AuditedRequest(node, view, request, is_on).serve(handler)

    return middleware
