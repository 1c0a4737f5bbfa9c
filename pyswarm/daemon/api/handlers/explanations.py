"""pyswarm's own calls that say what is wrong with a service or task."""

from aiohttp import web

from manager.diagnosis import Finding
from pyswarm.common.http import json_response
from pyswarm.daemon.api.autoscale_status import autoscaling_of
from pyswarm.daemon.api.node_diagnostics import with_diagnostics
from pyswarm.daemon.api.route_status import routing_of
from pyswarm.daemon.http.errors import rpc
from pyswarm.daemon.http.request import NODE, control
from pyswarm.daemon.wire.explanation import show_explanation, show_findings
from pyswarm.daemon.wire.json_types import Json


async def service_findings(request: web.Request) -> web.Response:
    """Return what is wrong with a service. This takes less work than an explanation, which checks every node.

    Each of the `Findings` has a `Kind`, a `Severity`, a `Message` and possibly a `Remedy`. Those about a route
    also have its host and path as `Route`, and its `URL`.
    """
    return json_response(await _shown(request, await _of_service(request, request.match_info["ref"])))


async def explain_service(request: web.Request) -> web.Response:
    """Explain why a service's tasks do not run.

    The response has a `Message`, the scheduler's `Objections` to each of the `Nodes`, and the service's `Findings`.
    """
    explanation = await rpc(control(request).explain_service(request.match_info["ref"]))
    findings = await _of_service(request, explanation.service_id)
    return json_response(show_explanation(explanation) | await _shown(request, findings))


async def explain_task(request: web.Request) -> web.Response:
    """Explain why a task does not run. The response has the same fields as for a service."""
    explanation = await rpc(control(request).explain_task(request.match_info["ref"]))
    findings = await rpc(control(request).task_findings(explanation.task_id))
    return json_response(show_explanation(explanation) | await _shown(request, findings))


async def _of_service(request: web.Request, ref: str) -> list[Finding]:
    cluster = control(request)
    service = await rpc(cluster.get_service(ref))
    routing, autoscaling = await rpc(routing_of(cluster, [service])), await rpc(autoscaling_of(cluster, [service]))
    return await rpc(cluster.service_findings(service.id, routing, autoscaling))


async def _shown(request: web.Request, findings: list[Finding]) -> Json:
    return show_findings(await with_diagnostics(findings, control(request), request.app[NODE].streams()))
