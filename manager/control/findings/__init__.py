"""Finds what is wrong with a service or task. `explain`, the commands that wait and the dashboard show these findings.

Findings are computed on request and never stored.
"""

from manager.control.findings.finding import Finding, Kind, Severity, in_order
from manager.control.findings.routes import RouteCheck
from manager.control.findings.service import of_service
from manager.control.findings.tasks import of_task

__all__ = ["Finding", "Kind", "RouteCheck", "Severity", "in_order", "of_service", "of_task"]
