"""The page Home: what needs attention, and all services."""

from collections.abc import Sequence

from pyswarm.dashboard.cluster import Cluster, Json
from pyswarm.dashboard.views.parts import Context, Page
from pyswarm.dashboard.views.problems import Problem, all_problems
from pyswarm.dashboard.views.services import services_table
from pyswarm.dashboard.views.volume_problems import volume_reads

_MAX_PROBLEMS = 20
_FIRST_SERVICE = "pyswarm service create --name web --replicas 3 --publish 8080:80 nginx"


def home_reads(cluster: Cluster, page: Page) -> list[str]:
    """Return the paths of further API calls that the page needs."""
    return volume_reads(cluster.services.values())


def home(context: Context) -> Json:
    cluster = context.cluster
    parts = show_problems(context, all_problems(cluster, context.now))
    if cluster.services:
        parts.append(services_table(context, cluster.services.values()))
    else:
        parts.append({"kind": "empty", "text": "No service runs yet. Create one:", "command": _FIRST_SERVICE})
    return {"title": "Services", "area": "services", "parts": parts}


def show_problems(context: Context, found: Sequence[Problem]) -> list[Json]:
    """Return the part that lists `found`, or no part if there are no problems."""
    shown = [problem.show(context.page) for problem in found[:_MAX_PROBLEMS]]
    return [{"kind": "problems", "items": shown, "more": len(found) - len(shown)}] if shown else []
