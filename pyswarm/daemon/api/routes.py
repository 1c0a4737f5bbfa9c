"""The paths of the API, without the API version, and the functions in `handlers` that answer them.

A handler's module is imported at its first request, or a minute after the daemon's start.
"""

from functools import cache
from operator import attrgetter

from aiohttp import web
from aiohttp.typedefs import Handler

from core.late_imports import import_late

NOUNS = (
    "containers",
    "exec",
    "images",
    "distribution",
    "volumes",
    "plugins",
    "build",
    "session",  # the engine reads files from the client during a build with BuildKit
    "grpc",  # BuildKit's API
    "commit",
    "auth",
    "system/df",
)
"""Calls whose paths begin with these words are for the Docker Engine."""
VOLUME_ACTIONS = ("update", "adopt", "forget", "move", "cancel", "backup", "restore")
_DISCOVERED = ("service", "task", "network", "node")


def _object_routes(path: str, key: str) -> tuple[tuple[str, str, str], ...]:
    """Return the routes that list, inspect, create and remove the kind with this `StoredKind.key`."""
    return (
        ("GET", path, f"objects.of.{key}.list_all"),
        ("GET", f"{path}/{{ref}}", f"objects.of.{key}.inspect"),
        ("POST", f"{path}/create", f"objects.of.{key}.create"),
        ("DELETE", f"{path}/{{ref}}", f"objects.of.{key}.remove"),
    )


ROUTES = (
    ("HEAD", "/_ping", "system.ping"),
    ("GET", "/_ping", "system.ping"),
    ("GET", "/version", "system.version"),
    ("GET", "/info", "system.info"),
    ("POST", "/swarm/init", "swarm.init"),
    ("POST", "/swarm/join", "joining.join"),
    ("POST", "/swarm/leave", "joining.leave"),
    ("GET", "/swarm", "swarm.inspect"),
    ("POST", "/swarm/update", "swarm.update"),
    ("GET", "/swarm/unlockkey", "swarm.unlock_key"),
    ("POST", "/swarm/unlock", "swarm.unlock"),
    ("GET", "/pyswarm/backup", "backup.backup"),
    ("POST", "/pyswarm/restore", "backup.restore"),
    ("GET", "/nodes", "nodes.list_nodes"),
    ("GET", "/nodes/{ref}", "nodes.inspect"),
    ("POST", "/nodes/{ref}/update", "nodes.update"),
    ("DELETE", "/nodes/{ref}", "nodes.remove"),
    ("GET", "/services", "services.list_services"),
    ("POST", "/services/create", "services.create"),
    ("GET", "/services/{ref}", "services.inspect"),
    ("POST", "/services/{ref}/update", "services.update"),
    ("DELETE", "/services/{ref}", "services.remove"),
    ("GET", "/pyswarm/services/{ref}/explain", "explanations.explain_service"),
    ("GET", "/pyswarm/services/{ref}/findings", "explanations.service_findings"),
    ("POST", "/pyswarm/services/check", "services.check"),
    ("POST", "/pyswarm/services/dry-run", "services.dry_run"),
    ("POST", "/pyswarm/services/{ref}/rebalance", "services.rebalance"),
    ("GET", "/pyswarm/services/{ref}/history", "history.service_history"),
    ("GET", "/services/{ref}/logs", "logs.service_logs"),
    ("GET", "/tasks/{ref}/logs", "logs.task_logs"),
    ("GET", "/pyswarm/services/logs", "logs.logs_of_several_services"),
    ("GET", "/tasks", "tasks.list_tasks"),
    ("GET", "/tasks/{ref}", "tasks.inspect"),
    ("GET", "/pyswarm/tasks/{ref}/explain", "explanations.explain_task"),
    ("GET", "/secrets", "objects.of.secret.list_all"),
    ("GET", "/secrets/{ref}", "objects.of.secret.inspect"),
    ("POST", "/secrets/create", "dependencies.secrets.create"),
    ("POST", "/secrets/{ref}/update", "dependencies.secrets.update"),
    ("DELETE", "/secrets/{ref}", "dependencies.secrets.remove"),
    ("POST", "/pyswarm/secrets/{ref}/versions", "dependencies.secrets.add_version"),
    ("POST", "/pyswarm/secrets/{ref}/compare", "dependencies.secrets.compare"),
    ("GET", "/configs", "objects.of.config.list_all"),
    ("GET", "/configs/{ref}", "objects.of.config.inspect"),
    ("POST", "/configs/create", "dependencies.configs.create"),
    ("POST", "/configs/{ref}/update", "dependencies.configs.update"),
    ("DELETE", "/configs/{ref}", "dependencies.configs.remove"),
    ("POST", "/pyswarm/configs/{ref}/versions", "dependencies.configs.add_version"),
    ("POST", "/pyswarm/configs/{ref}/compare", "dependencies.configs.compare"),
    ("GET", "/pyswarm/volumes", "volumes.list_volumes"),
    ("GET", "/pyswarm/volumes/{ref}", "volumes.inspect"),
    *(("POST", f"/pyswarm/volumes/{{ref}}/{action}", "volumes.command") for action in VOLUME_ACTIONS),
    ("DELETE", "/pyswarm/volumes/{ref}", "volumes.remove"),
    ("GET", "/pyswarm/services/{ref}/volumes", "volumes.of_service"),
    ("POST", "/pyswarm/services/volumes", "volumes.of_spec"),
    ("GET", "/pyswarm/nodes/{ref}/volumes", "volumes.of_node"),
    *_object_routes("/pyswarm/backup-targets", "backup_target"),
    ("GET", "/events", "events.events"),
    ("GET", "/pyswarm/watch", "watch.watch"),
    ("GET", "/pyswarm/stats", "stats.stats"),
    ("GET", "/networks", "networks.list_networks"),
    ("GET", "/networks/{ref}", "networks.inspect"),
    ("POST", "/networks/create", "networks.create"),
    ("POST", "/networks/prune", "networks.prune"),
    ("DELETE", "/networks/{ref}", "networks.remove"),
    ("POST", "/networks/{ref}/connect", "networks.connect"),
    ("POST", "/networks/{ref}/disconnect", "networks.connect"),
    ("GET", "/pyswarm/port-forward/{ref}", "port_forward.show_tasks"),
    ("POST", "/pyswarm/port-forward/{ref}", "port_forward.connect"),
    ("GET", "/containers/json", "engine.show_containers"),
    ("GET", "/containers/{id}/json", "engine.show_containers"),
)
DISCOVERY_ROUTES = (
    ("HEAD", "/_ping", "system.ping"),
    ("GET", "/_ping", "system.ping"),
    ("GET", "/version", "system.version"),
    *(("GET", f"/{noun}s", f"discovery.list_{noun}s") for noun in _DISCOVERED),
    *(("GET", f"/{noun}s/{{ref}}", f"discovery.inspect_{noun}") for noun in _DISCOVERED),
)
"""All calls of the discovery socket."""


def handler_modules() -> list[str]:
    return sorted({_parts(name)[0] for _, _, name in (*ROUTES, *DISCOVERY_ROUTES)})


def _parts(name: str) -> tuple[str, str]:
    """Return the module and the function of a handler."""
    module, _, function = name.partition(".")
    return "pyswarm.daemon.proxy.handlers" if module == "engine" else f"pyswarm.daemon.api.handlers.{module}", function


@cache
def late(name: str) -> Handler:
    """Return a handler that imports and calls the function `name`, such as `nodes.inspect`."""
    module, function = _parts(name)
    handler: Handler | None = None

    async def handle(request: web.Request) -> web.StreamResponse:
        nonlocal handler
        if handler is None:
            handler = attrgetter(function)(await import_late(module))
        return await handler(request)

    return handle


PASS_ON, CONNECT = late("engine.pass_on"), late("port_forward.connect")


def add_routes(router: web.UrlDispatcher, prefix: str) -> None:
    """Add all paths to the router, each with `prefix` before it."""
    for method, path, name in ROUTES:
        router.add_route(method, prefix + path, late(name))
    for noun in NOUNS:
        router.add_route("*", f"{prefix}/{noun}", PASS_ON)
        router.add_route("*", f"{prefix}/{noun}/{{rest:.*}}", PASS_ON)
