"""The least role for each route. A route that is not listed here is only for admins."""

from collections.abc import Mapping

from aiohttp.typedefs import Handler

from core.settings.teams import Access
from pyswarm.daemon.access import team_audit, team_lists
from pyswarm.daemon.access import team_handlers as own
from pyswarm.daemon.api.endpoints import ROUTES
from pyswarm.daemon.api.start_endpoints import Route

_VIEWER = (
    "GET /nodes",
    "GET /nodes/{ref}",
    "GET /services",
    "GET /services/{ref}",
    "GET /tasks",
    "GET /tasks/{ref}",
    "GET /secrets",
    "GET /secrets/{ref}",
    "GET /configs",
    "GET /configs/{ref}",
    "GET /networks",
    "GET /networks/{ref}",
    "GET /pyswarm/volumes",
    "GET /pyswarm/volumes/{ref}",
    "GET /pyswarm/certificates",
    "GET /pyswarm/certificates/{ref}",
    "GET /pyswarm/backup-targets",
    "GET /pyswarm/backup-targets/{ref}",
    "GET /pyswarm/teams",
    "GET /pyswarm/teams/{ref}",
    "GET /_ping",
    "GET /version",
    "GET /info",
    "GET /swarm",
    "GET /events",
    "GET /pyswarm/findings",
    "GET /pyswarm/risks",
    "GET /pyswarm/status",
    "GET /pyswarm/watch",
    "GET /pyswarm/routes",
    "GET /pyswarm/router",
    "GET /pyswarm/paths",
    "GET /pyswarm/stats",
    "GET /pyswarm/stats/autoscale",
    "GET /pyswarm/stats/routes",
    "GET /pyswarm/gateway",
    "GET /pyswarm/services/logs",
    "GET /pyswarm/services/{ref}/explain",
    "GET /pyswarm/services/{ref}/findings",
    "GET /pyswarm/services/{ref}/history",
    "GET /pyswarm/services/{ref}/usage",
    "GET /pyswarm/services/{ref}/volumes",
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
    "POST /pyswarm/hazards",
    "GET /containers/json",
    "GET /volumes",
    "GET /volumes/{ref}",
    "GET /images/{ref:.+}/json",
    "GET /plugins/{ref:.+}/json",
)
_CONTAINER_CALLS = (
    "GET /containers/{ref}/json",
    "GET /containers/{ref}/top",
    "GET /containers/{ref}/stats",
    "GET /containers/{ref}/logs",
    "POST /containers/{ref}/exec",
    "POST /containers/{ref}/attach",
    "POST /containers/{ref}/resize",
    "POST /containers/{ref}/wait",
    "POST /containers/{ref}/kill",
)
_COMMAND_CALLS = (
    "POST /exec/{ref}/start",
    "POST /exec/{ref}/resize",
    "GET /exec/{ref}/json",
)
_DEPLOYER = (
    "POST /services/create",
    "POST /services/{ref}/update",
    "POST /secrets/create",
    "POST /secrets/{ref}/update",
    "POST /configs/create",
    "POST /configs/{ref}/update",
    "DELETE /services/{ref}",
    "DELETE /secrets/{ref}",
    "DELETE /configs/{ref}",
    "DELETE /networks/{ref}",
    "DELETE /pyswarm/volumes/{ref}",
    "POST /pyswarm/secrets/{ref}/versions",
    "POST /pyswarm/secrets/{ref}/compare",
    "POST /pyswarm/configs/{ref}/versions",
    "POST /pyswarm/configs/{ref}/compare",
    "POST /pyswarm/services/check",
    "POST /pyswarm/services/dry-run",
    "POST /pyswarm/services/volumes",
    "POST /pyswarm/services/{ref}/promote",
    "POST /pyswarm/services/{ref}/rebalance",
    "POST /pyswarm/stacks/{stack}/releases",
    "POST /pyswarm/stacks/{stack}/rollback",
    "POST /pyswarm/stacks/{stack}/cancel",
    "POST /pyswarm/stacks/{stack}/maintenance-on",
    "POST /pyswarm/stacks/{stack}/maintenance-off",
    "POST /pyswarm/stacks/{stack}/policy",
    "GET /pyswarm/volumes/{ref}/backups",
    "POST /pyswarm/volumes/{ref}/update",
    "POST /pyswarm/volumes/{ref}/move",
    "POST /pyswarm/volumes/{ref}/cancel",
    "POST /pyswarm/volumes/{ref}/backup",
    "POST /pyswarm/volumes/{ref}/restore",
    "POST /pyswarm/runs",
    "GET /pyswarm/audit",
    "POST /pyswarm/networks/check",
    "POST /pyswarm/routes/check",
    "POST /pyswarm/blobs/missing",
    "POST /pyswarm/images",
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
    "POST /pyswarm/stacks/{stack}/policy": own.review_stack,
    "GET /networks/{ref}": own.inspect_network,
    "POST /networks/create": own.create_network,
    "DELETE /networks/{ref}": own.remove_network,
    "GET /pyswarm/router": own.inspect_router,
    "POST /pyswarm/certificates/root": own.keep_root,
    "GET /containers/json": team_lists.list_containers,
    "GET /volumes": team_lists.list_volumes,
    "GET /volumes/{ref}": team_lists.inspect_volume,
    "GET /images/{ref:.+}/json": team_lists.find_nothing,
    "GET /plugins/{ref:.+}/json": team_lists.find_nothing,
    "GET /pyswarm/audit": team_audit.show_trail,
}


def _route(key: str) -> Route:
    method, path = key.split()
    return method, path, _HANDLERS[key]


TEAM_ROUTES = tuple(_route(key) for key in ROLES)
ROLE_OF_HANDLER = {_HANDLERS[key]: role for key, role in ROLES.items()}
