"""pyswarm's own calls that say what is wrong with the cluster, a service or a task."""

import os

from aiohttp import web

from core.model import Explanation
from manager.control.filters import finding_filter
from manager.diagnosis import Code, Finding
from manager.diagnosis.cluster import merged
from manager.diagnosis.releases import of_expiries
from manager.diagnosis.tasks import last_stopped
from manager.finding import Severity, Subject, SubjectKind
from manager.rules.tasks import label_of
from pyswarm.common import api
from pyswarm.common.http import json_response
from pyswarm.daemon.api.node_diagnostics import summary_of_gaps, with_diagnostics
from pyswarm.daemon.findings import autoscaling_of, findings_of, routing_of
from pyswarm.daemon.http.caller import WHOLE_VIEW
from pyswarm.daemon.http.errors import rpc
from pyswarm.daemon.http.request import (
    control,
    filters,
    flag,
    node_of,
)
from pyswarm.daemon.http.response import list_response
from pyswarm.daemon.node_api import LocalNode
from pyswarm.daemon.wire.explanation import show_explanation, show_finding, show_findings, show_status


async def list_findings(request: web.Request) -> web.StreamResponse:
    """Return the findings about the whole cluster. The filters are `stack`, `service`, `subject`, `code`, `severity`.

    Each has a `Code`, a `Severity`, a `Message`, a `Subject` with its `Type`, `Name` and `ID`, and the names of the
    `Services` that it concerns. A `Remedy` ends with its `Command`, if it has one. [Findings](findings.md) lists the
    codes. With `gaps`, a last note about the cluster names the services that were not inspected, even if it does not
    match the filters.
    """
    cluster, wanted = control(request), filters(request)
    matches = finding_filter(wanted)
    if {key: list(values) for key, values in wanted.items()} == {"code": [Code.TTL]}:  # a fast path for `stack ls`
        return await list_response(request, list(of_expiries(*await cluster.read_state())), show_finding)
    of_services = {key: values for key in ("service", "stack") if (values := wanted.get(key))}
    found, own = await findings_of(cluster, of_services, request.get(WHOLE_VIEW))
    if not of_services:
        found += _of_own_disk(node_of(request).status(), found)
    if wanted.get("subject") and not flag(request, "gaps"):
        # An inspection keeps a finding's subject, and may wait for a node.
        own = list(filter(finding_filter({"subject": wanted["subject"]}), own))
    inspected = await with_diagnostics(own, cluster, node_of(request).streams())
    shown = list(filter(matches, merged([*found, *inspected])))
    if flag(request, "gaps"):
        shown += summary_of_gaps(inspected)
    return await list_response(request, shown, show_finding)


def _of_own_disk(node: LocalNode, found: list[Finding]) -> list[Finding]:
    """Return the finding about this manager's hung disk, unless the cluster has been able to store its report."""
    is_stored = any(item.code is Code.IMPAIRED and item.subject and item.subject.id == node.node_id for item in found)
    if not node.disk_hang or is_stored:
        return []
    subject = Subject(SubjectKind.NODE, os.uname().nodename, node.node_id)
    return [Finding(Code.IMPAIRED, Severity.ERROR, node.disk_hang, subject=subject)]


async def list_risks(request: web.Request) -> web.StreamResponse:
    """Return what the failure of each node and zone would cost, and which precautions the cluster lacks.

    They have the form of `GET /pyswarm/findings`. The `Subject` is the node, the zone or the cluster. A warning is a
    gap that its `Command` or `Remedy` closes.
    """
    cluster = control(request)
    found = await cluster.risks(await cluster.list_nodes({"role": ["manager"]}))
    return await list_response(request, merged(found), show_finding)


async def list_statuses(request: web.Request) -> web.StreamResponse:
    """Return the status of each service. The filters are `stack` and `service`.

    Each has a [`Phase`](findings.md#phases), the counts `Running`, `Desired` and `Completed`, and possibly a finding
    about its tasks as `Cause`. `Done` of `Total` slots run the present spec or have completed, and `Active` ones have a
    task that has not ended. `UpdateFailure` says why the last update was paused or rolled back. `FetchedAt` is when a
    task last got bytes of its image, in nanoseconds. With `slots`, the first `Slots` are listed with their `State` and
    `Error`.
    """
    statuses, with_slots = await control(request).service_statuses(filters(request)), flag(request, "slots")
    return await list_response(request, statuses, lambda item: show_status(*item, with_slots))


async def service_findings(request: web.Request) -> web.Response:
    """Return what is wrong with a service. This takes less work than an explanation, which checks every node.

    The `Findings` have the fields of `GET /pyswarm/findings`; `Kind` is an older name of `Code`. Those about a route
    also have its host and path as `Route`, and its `URL`.
    """
    return json_response(await _shown(request, await _of_service(request, request.match_info["ref"])))


async def explain_service(request: web.Request) -> web.Response:
    """Explain why a service's tasks do not run.

    The response has a `Message`, the scheduler's `Objections` to each of the `Nodes`, and the service's `Findings`.
    An objection has `Reasons`, and may have the `Commands` with which they end. `LastStop` has the `Task` that the
    managers have stopped last, and the [`Reason`](monitoring.md#why-a-task-was-stopped).
    """
    explanation = await rpc(control(request).explain_service(request.match_info["ref"]))
    findings = await _of_service(request, explanation.service_id)
    return await _explained(request, explanation, findings)


async def explain_task(request: web.Request) -> web.Response:
    """Explain why a task does not run. The response has the same fields as for a service."""
    explanation = await rpc(control(request).explain_task(request.match_info["ref"]))
    findings = await rpc(control(request).task_findings(explanation.task_id))
    return await _explained(request, explanation, findings)


async def _explained(request: web.Request, explanation: Explanation, findings: list[Finding]) -> web.Response:
    shown = api.Explanation(**show_explanation(explanation), **await _shown(request, findings))
    view, _ = await rpc(control(request).read_state())
    tasks = (task for task in view.tasks_of_service(explanation.service_id) if explanation.task_id in ("", task.id))
    if task := last_stopped(tasks):
        shown["LastStop"] = {"TaskID": task.id, "Task": label_of(view, task), "Reason": task.stop_reason}
    return json_response(shown)


async def _of_service(request: web.Request, ref: str) -> list[Finding]:
    cluster = control(request)
    service = await rpc(cluster.get_service(ref))
    routing, autoscaling = await rpc(routing_of(cluster, [service])), await rpc(autoscaling_of(cluster, [service]))
    return await rpc(cluster.service_findings(service.id, routing, autoscaling))


async def _shown(request: web.Request, findings: list[Finding]) -> api.Findings:
    return show_findings(await with_diagnostics(findings, control(request), node_of(request).streams()))
