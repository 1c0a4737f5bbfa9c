"""The page Home: what needs attention, and all services."""

from pyswarm.dashboard.cluster import Json
from pyswarm.dashboard.views.parts import Context
from pyswarm.dashboard.views.problems import problem_parts
from pyswarm.dashboard.views.services import services_table

_FIRST_SERVICE = "pyswarm service create --name web --replicas 3 --publish 8080:80 nginx"


def home(context: Context) -> Json:
    cluster = context.cluster
    parts = problem_parts(context)
    if cluster.services:
        parts.append(services_table(context, cluster.services.values()))
    else:
        parts.append({"kind": "empty", "text": "No service runs yet. Create one:", "command": _FIRST_SERVICE})
    return {"title": "Services", "area": "services", "parts": parts}
