"""The application of the socket to which the gateway connects its clients."""

import re
from functools import partial

from aiohttp import web
from aiohttp.typedefs import Handler

from core.errors import PermissionDenied, Unauthenticated
from core.settings.teams import Access
from manager.control.admin_calls import AdminsOnly
from manager.control.for_teams import TeamControl
from manager.state.store import Store
from manager.teams.visible import Views
from pyswarm.daemon.access import logins, team_builds
from pyswarm.daemon.access.logins import SESSIONS, Sessions
from pyswarm.daemon.access.oidc import OIDC_ROUTES
from pyswarm.daemon.access.roles import ROLE_OF_HANDLER, TEAM_ROUTES
from pyswarm.daemon.access.team_handlers import TEAM_CONTROL, WHOLE_ENGINE, WHOLE_NODE, call_command, call_container
from pyswarm.daemon.access.team_node import TeamNode
from pyswarm.daemon.api.app import Dispatcher, application
from pyswarm.daemon.api.endpoints import CANCELLED_WITH_CLIENT, ROUTER
from pyswarm.daemon.api.start_endpoints import Route, router_of
from pyswarm.daemon.http.audit import note
from pyswarm.daemon.http.caller import CALLER, WHOLE_VIEW, Caller
from pyswarm.daemon.http.request import SCOPE, Scope
from pyswarm.daemon.node_api import NodeApi
from pyswarm.daemon.remote.commands import COMMANDS, Commands
from pyswarm.daemon.versions import check
from worker.engine_calls.local_engine import LocalEngine

LOGIN_ROUTES: tuple[Route, ...] = (
    ("POST", "/pyswarm/login", logins.log_in),
    ("POST", "/pyswarm/login/invitation", logins.accept_invitation),
    ("GET", "/pyswarm/login/terminal", logins.terminal_files),
    *OIDC_ROUTES,
)
"""All that a connection can do before a user has logged in."""
OWN_ROUTES: tuple[Route, ...] = (
    ("GET", "/pyswarm/me", logins.show_own),
    ("DELETE", "/pyswarm/me", logins.log_out),
    ("POST", "/pyswarm/me/invitations", logins.invite_self),
    ("GET", "/pyswarm/me/tokens", logins.list_own_tokens),
    ("DELETE", "/pyswarm/me/tokens/{id}", logins.revoke_own_token),
)
"""For every user."""
_ADVICE = {
    "/(build|session|grpc)$": "build on a node: let `pyswarm stack deploy` build, or leave `pyswarm connect`",
    "/archive$": "copy files through the engine: use `pyswarm cp`, or `exec -i` with `tar`",
    "/containers/": "use a node's own containers: see `pyswarm stack ps`, and start one with `pyswarm stack run`",
    "/images/json$": "list a node's own images: use `pyswarm image ls`",
    "/pyswarm/users": "manage users: for your own tokens, use `pyswarm whoami --tokens`",
}
"""What a user tries to do, by a pattern for the path."""


def make_users_app(node: NodeApi) -> web.Application:
    """Return the application. The caller runs `app[SESSIONS].watch`."""
    engine = LocalEngine(node.engine_url)
    app = application(node, engine, _UsersDispatcher(Scope(node, engine)))
    app[team_builds.UPLOADS] = {}
    app[COMMANDS] = Commands()
    app[SESSIONS] = Sessions(node)
    app[WHOLE_ENGINE] = engine
    app[WHOLE_NODE] = node
    return app


class _UsersDispatcher(Dispatcher):
    def __init__(self, full_scope: Scope) -> None:
        super().__init__(full_scope, is_discovery=False)
        self._views = Views()
        self._login_router = router_of(LOGIN_ROUTES)
        self._own_router = router_of(OWN_ROUTES)
        self._team_router = router_of(TEAM_ROUTES)
        self._cancelled_with_client = (*CANCELLED_WITH_CLIENT, call_container, call_command, team_builds.build)

    async def _find_handler(self, request: web.Request) -> Handler:
        match, scope = await self._authorize(request)
        request[SCOPE] = scope
        request.match_info.update(match)
        if "version" in match:
            check(match["version"])
        return match.handler

    async def _authorize(self, request: web.Request) -> tuple[web.UrlMappingMatchInfo, Scope]:
        """Return the request's route, and what its handler may use. Raises Unauthenticated and PermissionDenied."""
        caller = request.app[SESSIONS].caller_of(request)
        if caller is None:
            match = await self._login_router.resolve(request)
            if match.http_exception is not None:
                raise Unauthenticated("log in first")
            return match, self._full_scope

        request[CALLER] = caller
        match = await self._own_router.resolve(request)
        if match.http_exception is None:
            return match, self._full_scope
        if caller.rights.is_admin:
            return await ROUTER.resolve(request), self._full_scope

        match = await self._team_router.resolve(request)
        least = ROLE_OF_HANDLER.get(match.handler, Access.ADMIN)
        return match, Scope(self._team_node(request, caller, least), engine=None)

    def _team_node(self, request: web.Request, caller: Caller, least: Access) -> NodeApi:
        """Return the node for a request that needs the role `least`. Raises PermissionDenied."""
        if least is Access.ADMIN:
            raise AdminsOnly(_attempt_of(request))
        if least > Access.VIEWER and caller.rights.highest < least:
            raise PermissionDenied(f"{caller.name} may only view: an admin can grant deployer:TEAM")
        node = self._full_scope.node
        control = node.control()
        store = node.view()
        assert isinstance(store, Store)
        own = TeamControl(control, store, self._views, caller.user_id, caller.rights, least, partial(note, request))
        request[WHOLE_VIEW] = store
        request[TEAM_CONTROL] = own
        return TeamNode(node, own, caller, request.app[team_builds.UPLOADS])


def _attempt_of(request: web.Request) -> str:
    """Return what a refused request tries to do, with advice if there is another way."""
    for pattern, advice in _ADVICE.items():
        if re.search(pattern, request.path):
            return advice
    return f"call {request.method} {request.path}"
