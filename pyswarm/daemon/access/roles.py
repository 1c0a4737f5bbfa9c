"""The least role for each route. A route that is not listed here is only for admins."""

from collections.abc import Mapping

from aiohttp.typedefs import Handler

from core.settings.teams import Access
from pyswarm.daemon.access import team_handlers as own
from pyswarm.daemon.api.endpoints import ROUTES
from pyswarm.daemon.api.start_endpoints import Route

_LISTS = (
    *("/nodes", "/services", "/tasks", "/secrets", "/configs", "/networks"),
    *("/pyswarm/volumes", "/pyswarm/certificates", "/pyswarm/backup-targets", "/pyswarm/teams"),
)
_VIEWER = (
    *(f"GET {path}{rest}" for path in _LISTS for rest in ("", "/{ref}")),
    *(f"GET {path}" for path in ("/_ping", "/version", "/info", "/swarm", "/events")),
    *(f"GET /pyswarm/{word}" for word in ("findings", "risks", "status", "watch", "routes", "router", "paths")),
    *(f"GET /pyswarm/{word}" for word in ("stats", "stats/autoscale", "stats/routes", "gateway", "services/logs")),
    *(f"GET /pyswarm/services/{{ref}}/{word}" for word in ("explain", "findings", "history", "volumes")),
    "HEAD /_ping",
    "GET /pyswarm/teams/{ref}/usage",
    "GET /services/{ref}/logs",
    "GET /tasks/{ref}/logs",
    "GET /pyswarm/tasks/{ref}/explain",
    "GET /pyswarm/stacks/{stack}/releases",
    "GET /pyswarm/stacks/{stack}/releases/{number}",
    "GET /pyswarm/images",
    "GET /pyswarm/images/{ref:.+}",
    "GET /pyswarm/port-forward/{ref}",
    "POST /pyswarm/certificates/root",
)
_CONTAINER_CALLS = (
    *(f"GET /containers/{{ref}}/{word}" for word in ("json", "top", "stats", "logs")),
    *(f"POST /containers/{{ref}}/{word}" for word in ("exec", "attach", "resize", "wait", "kill")),
)
_COMMAND_CALLS = ("POST /exec/{ref}/start", "POST /exec/{ref}/resize", "GET /exec/{ref}/json")
_DEPLOYER = (
    *(f"POST /{noun}/{rest}" for noun in ("services", "secrets", "configs") for rest in ("create", "{ref}/update")),
    *(f"DELETE /{noun}/{{ref}}" for noun in ("services", "secrets", "configs", "networks", "pyswarm/volumes")),
    *(f"POST /pyswarm/{noun}/{{ref}}/{word}" for noun in ("secrets", "configs") for word in ("versions", "compare")),
    *(f"POST /pyswarm/services/{word}" for word in ("check", "dry-run", "volumes", "{ref}/promote", "{ref}/rebalance")),
    *(f"POST /pyswarm/stacks/{{stack}}/{word}" for word in ("releases", "rollback", "cancel")),
    *(f"POST /pyswarm/volumes/{{ref}}/{word}" for word in ("update", "move", "cancel", "backup", "restore")),
    *(f"POST /pyswarm/{word}" for word in ("runs", "networks/check", "routes/check", "blobs/missing", "images")),
    "POST /networks/create",
    "POST /pyswarm/port-forward/{ref}",
    "PUT /pyswarm/blobs/{digest}",
    "DELETE /pyswarm/images/{ref:.+}",
    "GET /distribution/pyswarm.invalid/{ref:.+}/json",
    "GET /distribution/{ref:.+}/json",
    *_CONTAINER_CALLS,
    *_COMMAND_CALLS,
)
ROLES: Mapping[str, Access] = {**dict.fromkeys(_VIEWER, Access.VIEWER), **dict.fromkeys(_DEPLOYER, Access.DEPLOYER)}
"""The keys are a method and a path."""
_HANDLERS: Mapping[str, Handler] = {
    **{f"{method} {path}": handler for method, path, handler in ROUTES},
    **dict.fromkeys(_CONTAINER_CALLS, own.call_container),
    **dict.fromkeys(_COMMAND_CALLS, own.call_command),
    "GET /distribution/{ref:.+}/json": own.look_up_image,
    "POST /pyswarm/services/check": own.check_services,
    "POST /pyswarm/networks/check": own.check_network,
    "GET /networks/{ref}": own.inspect_network,
    "POST /networks/create": own.create_network,
    "DELETE /networks/{ref}": own.remove_network,
    "GET /pyswarm/router": own.inspect_router,
    "POST /pyswarm/certificates/root": own.keep_root,
}
TEAM_ROUTES: tuple[Route, ...] = tuple((key.split()[0], key.split()[1], _HANDLERS[key]) for key in ROLES)
ROLE_OF_HANDLER = {_HANDLERS[key]: role for key, role in ROLES.items()}
