"""Judges the cluster's state: the status of each service, and findings about what is wrong. Clients only show them.

Both are computed from a view of the store, and never stored.
"""

from manager.diagnosis.route_check import RouteCheck
from manager.diagnosis.service import of_service
from manager.diagnosis.status import Phase, ServiceStatus, status_of
from manager.diagnosis.tasks import of_task
from manager.queries.finding import Code, Finding, Severity, in_order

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
