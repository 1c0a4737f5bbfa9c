"""The routes of the private socket that load some of the manager's modules, and so are imported at their first use."""

from pyswarm.daemon.api.start_endpoints import Route, router_of
from pyswarm.daemon.native import archives, containers, events, networks, stores, terminals

_ROUTES: tuple[Route, ...] = (
    ("GET", "/events", events.events),
    ("GET", "/containers/json", containers.list_containers),
    ("GET", "/containers/{ref}/json", containers.inspect),
    ("GET", "/containers/{ref}/logs", containers.logs),
    ("GET", "/containers/{ref}/stats", containers.stats),
    ("GET", "/containers/{ref}/top", containers.top),
    ("POST", "/containers/{ref}/wait", containers.wait),
    ("POST", "/containers/{ref}/kill", containers.kill),
    ("POST", "/containers/{ref}/stop", containers.stop),
    ("POST", "/containers/{ref}/pause", containers.pause),
    ("POST", "/containers/{ref}/unpause", containers.unpause),
    ("POST", "/containers/{ref}/attach", terminals.attach),
    ("POST", "/containers/{ref}/resize", terminals.resize_container),
    ("POST", "/containers/{ref}/exec", terminals.create),
    ("POST", "/exec/{ref}/start", terminals.start),
    ("POST", "/exec/{ref}/resize", terminals.resize),
    ("GET", "/exec/{ref}/json", terminals.inspect),
    ("GET", "/containers/{ref}/archive", archives.archive),
    ("PUT", "/containers/{ref}/archive", archives.archive),
    ("GET", "/images/json", stores.list_images),
    ("GET", "/images/{ref:.+}/json", stores.inspect_image),
    ("DELETE", "/images/{ref:.+}", stores.remove_image),
    ("GET", "/distribution/{ref:.+}/json", stores.distribution),
    ("GET", "/networks", networks.list_networks),
    ("GET", "/networks/{ref}", networks.inspect),
    ("GET", "/volumes", stores.list_volumes),
    ("POST", "/volumes/create", stores.create_volume),
    ("GET", "/volumes/{ref}", stores.inspect_volume),
    ("DELETE", "/volumes/{ref}", stores.remove_volume),
)
ROUTER = router_of(_ROUTES)
