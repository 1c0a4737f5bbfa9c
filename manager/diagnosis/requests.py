"""Findings about the requests that routes and single tasks fail."""

from core.model import Service, Task
from core.model.requests import OUTCOME_TEXTS
from core.model.routes import Route
from core.model.traffic import RouteStatus
from core.settings.labels import STACK
from core.settings.routes import HTTPS
from manager.finding import Code, Finding, Severity
from manager.rules.releases import releases_of
from manager.rules.tasks import label_of
from manager.state.store import View

_FEWEST_ERRORS = 5


def of_outlier(view: View, task: Task) -> Finding:
    message = f"{label_of(view, task)} fails or hangs on requests that the other tasks serve, so the routes avoid it"
    remedy = "it keeps running, and is tried again from time to time; to replace the service's tasks"
    command = f"pyswarm service update --force {task.service_name}"
    if releases_of(view, stack := task.spec.service_labels.get(STACK, "")):
        command = f"pyswarm stack restart {stack} {task.service_name}"
    return Finding(Code.OUTLIER, Severity.WARNING, message, remedy, task, command=command)


def of_failing_requests(service: Service, route: Route, url: str, status: RouteStatus) -> Finding | None:
    """Return a finding if most requests fail. For 5xx, the sums are exact, and leaders of all versions have them."""
    remedy = "read the tasks' output"
    recent = status.recent
    has_recovered = status.latest.requests and not status.latest.mostly_fail
    if recent.server_errors >= _FEWEST_ERRORS and recent.mostly_fail and not has_recovered:
        count = f"{recent.server_errors} of {recent.requests}"
        if recent.server_errors >= recent.requests:
            count = f"all {recent.requests}"
            has_worked = status.outage is not None and status.outage.requests_before > 0
            if route.protocol != HTTPS and not has_worked:
                remedy = f"if the port expects TLS, give the route `protocol: https`; else {remedy}"
        message = f"{count} requests to {url} have failed in the last minute"
    elif outage := status.outage:
        message = f"{outage.failed} of {outage.requests} recent requests to {url} {OUTCOME_TEXTS[outage.outcome]}"
    else:
        return None
    command = f"pyswarm service logs {service.spec.name}"
    return Finding(Code.FAILING_REQUESTS, Severity.WARNING, message, remedy, command=command)
