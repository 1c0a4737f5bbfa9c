"""The application of the socket to which the gateway connects its clients."""

import re
from contextvars import ContextVar
from functools import partial
from typing import Any, cast

from aiohttp import web
from aiohttp.typedefs import Handler

from core.errors import PermissionDenied, Unauthenticated
from core.settings.teams import Access
from manager.control.for_teams import TeamControl
from manager.state.store import Store
from manager.teams.visible import Views
from pyswarm.daemon.access import logins
from pyswarm.daemon.access.logins import SESSIONS, Sessions
from pyswarm.daemon.access.oidc import OIDC_ROUTES
from pyswarm.daemon.access.roles import ROLE_OF_HANDLER, TEAM_ROUTES
from pyswarm.daemon.access.team_handlers import WHOLE_ENGINE, call_command, call_container
from pyswarm.daemon.access.team_node import TeamEngine, TeamNode, Uploads
from pyswarm.daemon.api.app import Dispatcher, application
from pyswarm.daemon.api.endpoints import CANCELLED_WITH_CLIENT, ROUTER
from pyswarm.daemon.api.start_endpoints import Route, router_of
from pyswarm.daemon.http.audit import note
from pyswarm.daemon.http.caller import CALLER, WHOLE_VIEW, Caller
from pyswarm.daemon.http.request import ENGINE, NODE
from pyswarm.daemon.node_api import NodeApi
from pyswarm.daemon.remote.commands import COMMANDS, Commands
from pyswarm.daemon.versions import check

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
)
"""For every user."""
_ADVICE = {
    "/builds": "build on a node: use `--builder client`",
    "/archive$": "copy files with `cp`: use `exec -i` with `tar` or `cat`",
    "/containers/": "use a node's own containers: see `pyswarm stack ps`, and start one with `pyswarm stack run`",
    "(?<!/pyswarm)/volumes$": "list a node's own volumes: use `pyswarm volume ls`",
    "/images/json$": "list a node's own images: use `pyswarm image ls`",
    "/pyswarm/(users|audit)": "manage users, and read the audit trail",
}
"""What a user tries to do, by a pattern for the path."""


class _PerRequest:
    """Stands for the object that the dispatcher has chosen for the current request."""

    def __init__(self, default: object = None) -> None:
        self.current = ContextVar("current", default=default)

    def __getattr__(self, name: str) -> Any:
        return getattr(self.current.get(), name)


def make_users_app(node: NodeApi) -> web.Application:
    """Return the application. The caller runs `app[SESSIONS].watch`."""
    dispatcher = _UsersDispatcher(node)
    app = application(node, dispatcher)
    app[COMMANDS], app[SESSIONS], app[WHOLE_ENGINE] = Commands(), Sessions(node), app[ENGINE]
    # Handlers get the node and the engine only from here, so none can forget the caller's rights.
    dispatcher.engine = _PerRequest(TeamEngine(app[ENGINE]))
    app[NODE], app[ENGINE] = cast(Any, dispatcher.node), cast(Any, dispatcher.engine)
    return app


class _UsersDispatcher(Dispatcher):
    def __init__(self, node: NodeApi) -> None:
        super().__init__(is_discovery=False)
        self.node, self.engine = _PerRequest(), _PerRequest()
        self._whole = node
        self._uploads: Uploads = {}
        self._views = Views()
        self._login_router, self._own_router = router_of(LOGIN_ROUTES), router_of(OWN_ROUTES)
        self._team_router = router_of(TEAM_ROUTES)
        self._cancelled_with_client = (*CANCELLED_WITH_CLIENT, call_container, call_command)

    async def _find_handler(self, request: web.Request) -> Handler:
        caller, engine = request.app[SESSIONS].caller_of(request), request.app[WHOLE_ENGINE]
        node: object = self._whole
        if caller is not None:
            request[CALLER] = caller
        match = await (self._own_router if caller else self._login_router).resolve(request)
        if match.http_exception is not None:
            if caller is None:
                raise Unauthenticated("log in first")
            match = await (ROUTER if caller.rights.is_admin else self._team_router).resolve(request)
            if not caller.rights.is_admin:
                node = self._team_node(request, caller, ROLE_OF_HANDLER.get(match.handler, Access.ADMIN))
        self.node.current.set(node)
        self.engine.current.set(engine if node is self._whole else TeamEngine(engine))
        request.match_info.update(match)
        if "version" in match:
            check(match["version"])
        return match.handler

    def _team_node(self, request: web.Request, caller: Caller, least: Access) -> TeamNode:
        """Return the node for a request that needs the role `least`. Raises PermissionDenied."""
        if least is Access.ADMIN:
            advice = next((text for part, text in _ADVICE.items() if re.search(part, request.path)), "")
            raise PermissionDenied(f"only admins may {advice or f'call {request.method} {request.path}'}")
        if max(caller.rights.highest, Access.VIEWER) < least:
            raise PermissionDenied(f"{caller.name} may only view: an admin can grant deployer:TEAM")
        control, store = self._whole.control(), self._whole.view()
        assert isinstance(store, Store)
        request[WHOLE_VIEW] = store
        own = TeamControl(control, store, self._views, caller.user_id, caller.rights, least, partial(note, request))
        return TeamNode(self._whole, own, caller, self._uploads)
