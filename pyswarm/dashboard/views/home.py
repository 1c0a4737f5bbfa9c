"""The page Home: what needs attention, and all services."""

from collections.abc import Sequence

from pyswarm.dashboard.cluster import Cluster, Json
from pyswarm.dashboard.views.parts import Context, Page
from pyswarm.dashboard.views.problems import Trouble, troubles
from pyswarm.dashboard.views.services import services_table
from pyswarm.dashboard.views.volume_problems import volume_reads

_MAX_TROUBLES = 20
_FIRST_SERVICE = "pyswarm service create --name web --replicas 3 --publish 8080:80 nginx"


def home_reads(cluster: Cluster, page: Page) -> list[str]:
    """Return the paths of further API calls that the page needs."""
    return volume_reads(cluster.services.values())


def home(context: Context) -> Json:
    cluster = context.cluster
    parts = show_troubles(context, troubles(cluster, context.now))
    if cluster.services:
        parts.append(services_table(context, cluster.services.values()))
    else:
        parts.append({"kind": "empty", "text": "No service runs yet. Create one:", "command": _FIRST_SERVICE})
    return {"title": "Services", "area": "services", "parts": parts}


def show_troubles(context: Context, found: Sequence[Trouble]) -> list[Json]:
    """Return the part that lists `found`, or no part if there is no trouble."""
    shown = [trouble.show(context.page) for trouble in found[:_MAX_TROUBLES]]
    return [{"kind": "troubles", "items": shown, "more": len(found) - len(shown)}] if shown else []
