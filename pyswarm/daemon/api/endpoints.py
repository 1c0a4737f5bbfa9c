"""All routes of the API.

Importing this module loads the manager's modules. So the daemon imports it at the first call that `start_routes` lacks,
or a minute after its start.
"""

from core.model import BackupTarget, Config, Notifier, Secret, Team, User
from manager.state.store import Kind
from pyswarm.daemon.api.handlers import (
    backup,
    blobs,
    builds,
    certificates,
    discovery,
    events,
    explanations,
    history,
    images,
    logs,
    networks,
    nodes,
    notifiers,
    objects,
    paths,
    port_forward,
    releases,
    router_settings,
    routes,
    runs,
    secrets_and_configs,
    services,
    stats,
    swarm,
    tasks,
    volumes,
    watch,
)
from pyswarm.daemon.api.start_endpoints import START_ROUTES, VERSION_ROUTES, Route, router_of
from pyswarm.daemon.proxy import handlers as proxy
from pyswarm.daemon.proxy import pruning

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


def _object_routes(path: str, kind: Kind) -> tuple[Route, ...]:
    """Return the routes that list, inspect, create and remove objects of `kind`."""
    handlers = objects.of[kind]
    return (
        ("GET", path, handlers.list_all),
        ("GET", f"{path}/{{ref}}", handlers.inspect),
        ("POST", f"{path}/create", handlers.create),
        ("DELETE", f"{path}/{{ref}}", handlers.remove),
    )


ROUTES: tuple[Route, ...] = (
    *START_ROUTES,
    ("POST", "/swarm/init", swarm.init),
    ("GET", "/swarm", swarm.inspect),
    ("POST", "/swarm/update", swarm.update),
    ("GET", "/swarm/unlockkey", swarm.unlock_key),
    ("POST", "/swarm/unlock", swarm.unlock),
    ("GET", "/pyswarm/backup", backup.backup),
    ("POST", "/pyswarm/restore", backup.restore),
    ("POST", "/pyswarm/recovery/plan", backup.plan_recovery),
    ("POST", "/pyswarm/recovery", backup.recover),
    ("GET", "/nodes", nodes.list_nodes),
    ("GET", "/nodes/{ref}", nodes.inspect),
    ("POST", "/nodes/{ref}/update", nodes.update),
    ("DELETE", "/nodes/{ref}", nodes.remove),
    ("POST", "/pyswarm/nodes/{ref}/leave-docker-swarm", nodes.leave_docker_swarm),
    ("GET", "/pyswarm/nodes/{ref}/docker-swarm-containers", nodes.docker_swarm_containers),
    ("GET", "/services", services.list_services),
    ("POST", "/services/create", services.create),
    ("GET", "/services/{ref}", services.inspect),
    ("POST", "/services/{ref}/update", services.update),
    ("DELETE", "/services/{ref}", services.remove),
    ("GET", "/pyswarm/findings", explanations.list_findings),
    ("GET", "/pyswarm/risks", explanations.list_risks),
    ("GET", "/pyswarm/notifiers", objects.of[Notifier].list_all),
    ("GET", "/pyswarm/notifiers/{ref}", objects.of[Notifier].inspect),
    ("POST", "/pyswarm/notifiers/create", notifiers.create),
    ("POST", "/pyswarm/notifiers/{ref}/test", notifiers.try_out),
    ("DELETE", "/pyswarm/notifiers/{ref}", objects.of[Notifier].remove),
    *_object_routes("/pyswarm/teams", Team),
    ("POST", "/pyswarm/teams/{ref}/update", objects.of[Team].update),
    *_object_routes("/pyswarm/users", User),
    ("POST", "/pyswarm/users/{ref}/update", objects.of[User].update),
    ("GET", "/pyswarm/status", explanations.list_statuses),
    ("GET", "/pyswarm/services/{ref}/explain", explanations.explain_service),
    ("GET", "/pyswarm/services/{ref}/findings", explanations.service_findings),
    ("POST", "/pyswarm/services/check", services.check),
    ("POST", "/pyswarm/networks/check", networks.check),
    ("POST", "/pyswarm/services/dry-run", services.dry_run),
    ("POST", "/pyswarm/services/{ref}/promote", services.promote),
    ("POST", "/pyswarm/services/{ref}/rebalance", services.rebalance),
    ("GET", "/pyswarm/services/{ref}/history", history.service_history),
    ("POST", "/pyswarm/runs", runs.run),
    ("GET", "/services/{ref}/logs", logs.service_logs),
    ("GET", "/tasks/{ref}/logs", logs.task_logs),
    ("GET", "/pyswarm/services/logs", logs.logs_of_several_services),
    ("POST", "/pyswarm/stacks/{stack}/releases", releases.deploy),
    ("GET", "/pyswarm/stacks/{stack}/releases", releases.list_releases),
    ("GET", "/pyswarm/stacks/{stack}/releases/{number}", releases.inspect),
    ("POST", "/pyswarm/stacks/{stack}/rollback", releases.roll_back),
    ("POST", "/pyswarm/stacks/{stack}/cancel", releases.cancel),
    ("GET", "/tasks", tasks.list_tasks),
    ("GET", "/tasks/{ref}", tasks.inspect),
    ("GET", "/pyswarm/tasks/{ref}/explain", explanations.explain_task),
    ("GET", "/secrets", objects.of[Secret].list_all),
    ("GET", "/secrets/{ref}", objects.of[Secret].inspect),
    ("POST", "/secrets/create", secrets_and_configs.secrets.create),
    ("POST", "/secrets/{ref}/update", secrets_and_configs.secrets.update),
    ("DELETE", "/secrets/{ref}", secrets_and_configs.secrets.remove),
    ("POST", "/pyswarm/secrets/{ref}/versions", secrets_and_configs.secrets.add_version),
    ("POST", "/pyswarm/secrets/{ref}/compare", secrets_and_configs.secrets.compare),
    ("GET", "/configs", objects.of[Config].list_all),
    ("GET", "/configs/{ref}", objects.of[Config].inspect),
    ("POST", "/configs/create", secrets_and_configs.configs.create),
    ("POST", "/configs/{ref}/update", secrets_and_configs.configs.update),
    ("DELETE", "/configs/{ref}", secrets_and_configs.configs.remove),
    ("POST", "/pyswarm/configs/{ref}/versions", secrets_and_configs.configs.add_version),
    ("POST", "/pyswarm/configs/{ref}/compare", secrets_and_configs.configs.compare),
    ("GET", "/pyswarm/volumes", volumes.list_volumes),
    ("GET", "/pyswarm/volumes/{ref}", volumes.inspect),
    *(("POST", f"/pyswarm/volumes/{{ref}}/{action}", volumes.command) for action in VOLUME_ACTIONS),
    ("DELETE", "/pyswarm/volumes/{ref}", volumes.remove),
    ("GET", "/pyswarm/services/{ref}/volumes", volumes.of_service),
    ("POST", "/pyswarm/services/volumes", volumes.of_spec),
    ("GET", "/pyswarm/nodes/{ref}/volumes", volumes.of_node),
    *_object_routes("/pyswarm/backup-targets", BackupTarget),
    *(("POST", f"/pyswarm/backup-targets/{{ref}}/{action}", backup.request_run) for action in ("backup", "check")),
    ("POST", "/pyswarm/blobs/missing", blobs.missing),
    ("PUT", "/pyswarm/blobs/{digest}", blobs.upload),
    ("POST", "/pyswarm/images", images.create),
    ("GET", "/pyswarm/images", images.list_images),
    ("POST", "/pyswarm/images/prune", images.prune),
    ("GET", "/pyswarm/images/{ref:.+}", images.inspect),
    ("DELETE", "/pyswarm/images/{ref:.+}", images.remove),
    ("GET", "/distribution/pyswarm.invalid/{ref:.+}/json", images.distribution),
    ("GET", "/distribution/{ref:.+}/json", proxy.look_up_image),
    ("POST", "/pyswarm/builds", builds.build),
    ("POST", "/pyswarm/builds/local", builds.note_local),
    ("DELETE", "/pyswarm/builds/pieces", builds.prune),
    ("POST", "/pyswarm/builds/pieces/missing", builds.missing),
    ("PUT", "/pyswarm/builds/pieces/{digest}", builds.upload),
    ("GET", "/pyswarm/routes", routes.list_routes),
    ("POST", "/pyswarm/routes/check", routes.check),
    ("GET", "/pyswarm/router", router_settings.inspect),
    ("POST", "/pyswarm/router/update", router_settings.update),
    ("GET", "/pyswarm/paths", paths.list_paths),
    ("POST", "/pyswarm/paths/adopt", paths.adopt),
    ("DELETE", "/pyswarm/paths", paths.forget),
    ("GET", "/pyswarm/certificates", certificates.list_certificates),
    ("POST", "/pyswarm/certificates/root", certificates.create_root),
    ("GET", "/pyswarm/certificates/{ref}", certificates.inspect),
    ("POST", "/pyswarm/certificates/{ref}/renew", certificates.renew),
    ("DELETE", "/pyswarm/certificates/{ref}", certificates.remove),
    ("GET", "/events", events.events),
    ("GET", "/pyswarm/watch", watch.watch),
    ("GET", "/pyswarm/stats", stats.stats),
    ("GET", "/pyswarm/stats/autoscale", stats.autoscale_stats),
    ("GET", "/pyswarm/stats/routes", stats.route_stats),
    ("GET", "/networks", networks.list_networks),
    ("GET", "/networks/{ref}", networks.inspect),
    ("POST", "/networks/create", networks.create),
    ("POST", "/networks/prune", networks.prune),
    ("DELETE", "/networks/{ref}", networks.remove),
    ("POST", "/networks/{ref}/connect", networks.connect),
    ("POST", "/networks/{ref}/disconnect", networks.connect),
    ("GET", "/pyswarm/port-forward/{ref}", port_forward.show_tasks),
    ("POST", "/pyswarm/port-forward/{ref}", port_forward.connect),
    ("POST", "/containers/prune", pruning.prune_containers),
    ("GET", "/containers/json", proxy.show_containers),
    ("GET", "/containers/{id}/json", proxy.show_containers),
)
PROXY_ROUTES: tuple[Route, ...] = tuple(
    ("*", f"/{noun}{rest}", proxy.proxy_request) for noun in NOUNS for rest in ("", "/{rest:.*}")
)
DISCOVERY_ROUTES: tuple[Route, ...] = (
    *VERSION_ROUTES,
    ("GET", "/services", discovery.list_services),
    ("GET", "/services/{ref}", discovery.inspect_service),
    ("GET", "/tasks", discovery.list_tasks),
    ("GET", "/tasks/{ref}", discovery.inspect_task),
    ("GET", "/networks", discovery.list_networks),
    ("GET", "/networks/{ref}", discovery.inspect_network),
    ("GET", "/nodes", discovery.list_nodes),
    ("GET", "/nodes/{ref}", discovery.inspect_node),
)
"""All calls of the discovery socket."""
CANCELLED_WITH_CLIENT = (proxy.proxy_request, pruning.prune_containers, port_forward.connect, builds.build)
"""Besides GET and HEAD requests, only calls of these handlers are cancelled if the client closes its connection."""

ROUTER = router_of((*ROUTES, *PROXY_ROUTES))
DISCOVERY_ROUTER = router_of(DISCOVERY_ROUTES)
DISCOVERY_ROUTER.add_route("*", "/{rest:.*}", discovery.refuse)
