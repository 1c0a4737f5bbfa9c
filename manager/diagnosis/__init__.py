"""Judges the cluster's state: the status of each service, and findings about what is wrong.

Both are computed from a view of the store, and never stored.

`known.py` caches both. `pyswarm/daemon/api/node_diagnostics.py` adds what only a node knows: output, health checks and
sockets. Nodes send their own problems as `NodeReport`s with codes. `Task.failures` counts the failed tasks before a
task, so that the count outlives them. For routes, `RouteCheck` also gets what only the leader knows (`routing_status`):
whether the routers have confirmed a service, and their reports of requests and refused connections.
"""

from manager.diagnosis.route_check import RouteCheck
from manager.diagnosis.service import of_service
from manager.diagnosis.status import Phase, ServiceStatus, status_of
from manager.diagnosis.tasks import of_task
from manager.finding import Code, Finding, Severity, in_order

__all__ = [
    "Code",
    "Finding",
    "Phase",
    "RouteCheck",
    "ServiceStatus",
    "Severity",
    "in_order",
    "of_service",
    "of_task",
    "status_of",
]
