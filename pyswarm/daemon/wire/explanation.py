"""Explanations of the scheduler's decisions, and findings about services. Docker's API does not have them."""

from collections.abc import Iterable

from core.model import Explanation, NodeVerdict
from manager.diagnosis import Finding
from pyswarm.daemon.wire.json_types import Json, omit_zero


def show_explanation(explanation: Explanation) -> Json:
    return {
        **omit_zero(
            ServiceID=explanation.service_id,
            ServiceName=explanation.service_name,
            TaskID=explanation.task_id,
            NodeID=explanation.node_id,
        ),
        "Waiting": explanation.waiting,
        "Message": explanation.message,
        "Nodes": [_show_verdict(verdict) for verdict in explanation.nodes],
        **omit_zero(Volumes=list(explanation.volumes)),
    }


def show_findings(findings: Iterable[Finding]) -> Json:
    return {"Findings": [_show_finding(finding) for finding in findings]}


def _show_finding(finding: Finding) -> Json:
    return {
        "Code": finding.code.value,
        "Kind": finding.code.value,  # the name of this field in 0.3.0
        "Severity": finding.severity.name.lower(),
        "Message": finding.message,
        **omit_zero(
            Remedy=finding.advice,
            Command=finding.command,
            TaskID=finding.task.id if finding.task is not None else "",
            Route=finding.route.key if finding.route is not None else "",
            URL=finding.url,
            Undecided=finding.is_undecided,
            Details=list(finding.details),
        ),
    }


def _show_verdict(verdict: NodeVerdict) -> Json:
    return {
        "ID": verdict.node_id,
        "Hostname": verdict.hostname,
        **omit_zero(Tasks=verdict.tasks, Planned=verdict.planned),
        "Objections": [{"Filter": item.filter, "Reasons": list(item.reasons)} for item in verdict.objections],
        **omit_zero(Failures=verdict.failures),
    }
