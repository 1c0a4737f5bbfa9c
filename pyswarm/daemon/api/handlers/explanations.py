"""pyswarm's own calls that say what is wrong with a service or task."""

from aiohttp import web

from manager.control.findings import Finding
from pyswarm.common.http import answer
from pyswarm.daemon.api.node_diagnostics import with_evidence
from pyswarm.daemon.http.errors import ask
from pyswarm.daemon.http.request import NODE, control
from pyswarm.daemon.wire.explanation import show_explanation, show_findings
from pyswarm.daemon.wire.json_types import Json


async def service_findings(request: web.Request) -> web.Response:
    """Return only the findings. This takes less work than `explain_service`, which checks every node."""
    return answer(await _shown(request, await ask(control(request).service_findings(request.match_info["ref"]))))


async def explain_service(request: web.Request) -> web.Response:
    explanation = await ask(control(request).explain_service(request.match_info["ref"]))
    findings = await ask(control(request).service_findings(explanation.service_id))
    return answer(show_explanation(explanation) | await _shown(request, findings))


async def explain_task(request: web.Request) -> web.Response:
    explanation = await ask(control(request).explain_task(request.match_info["ref"]))
    findings = await ask(control(request).task_findings(explanation.task_id))
    return answer(show_explanation(explanation) | await _shown(request, findings))


async def _shown(request: web.Request, findings: list[Finding]) -> Json:
    return show_findings(await with_evidence(findings, control(request), request.app[NODE].streams()))
