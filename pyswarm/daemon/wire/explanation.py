"""Explanations of the scheduler's decisions, findings, and the status of services. Docker's API does not have them."""

from collections.abc import Iterable, Sequence

from core.model import Explanation, NodeFit, Service, ServiceMode
from manager.diagnosis import Finding
from manager.diagnosis.status import ServiceStatus, Slot
from manager.rules.images import last_fetch
from manager.rules.tasks import is_dead
from pyswarm.common import api
from pyswarm.common.json_objects import omit_zero

_MOST_SLOTS = 20


def show_explanation(explanation: Explanation) -> api.Explanation:
    return {
        **omit_zero(
            ServiceID=explanation.service_id,
            ServiceName=explanation.service_name,
            TaskID=explanation.task_id,
            NodeID=explanation.node_id,
        ),
        "Waiting": explanation.waiting,
        "Message": explanation.message,
        "Nodes": [_show_fit(fit) for fit in explanation.nodes],
        **omit_zero(Volumes=list(explanation.volumes)),
    }


def show_findings(findings: Iterable[Finding]) -> api.Findings:
    return {"Findings": [show_finding(finding) for finding in findings]}


def show_finding(finding: Finding) -> api.Finding:
    subject = finding.subject
    return {
        "Code": finding.code.value,
        "Kind": finding.code.value,  # a documented second name of `Code`
        "Severity": finding.severity.name.lower(),
        "Message": finding.message,
        **omit_zero(
            Subject=subject and {"Type": subject.kind.value, **omit_zero(Name=subject.name, ID=subject.id)},
            Services=list(finding.services),
            Remedy=finding.advice,
            Command=finding.command,
            ReplacesData=finding.replaces_data,
            TaskID=finding.task.id if finding.task is not None else "",
            Route=finding.route.key if finding.route is not None else "",
            URL=finding.url,
            Undecided=finding.is_undecided,
            Details=list(finding.details),
        ),
    }


def show_status(service: Service, status: ServiceStatus, with_slots: bool) -> api.ServiceStatus:
    return {
        "ServiceID": service.id,
        "ServiceName": service.spec.name,
        "Phase": status.phase.value,
        "Running": status.counts.running,
        "Desired": status.counts.desired,
        "Completed": status.counts.completed,
        "Done": status.done,
        "Total": status.total,
        "Active": sum(not is_dead(slot.task) for slot in status.slots),
        **omit_zero(
            Cause=show_finding(status.cause) if status.cause else None,
            Abandoned=sum(slot.is_abandoned for slot in status.slots),
            UpdateFailure=status.update_failure,
            Awaits=status.awaits,
            Rejections=status.rejections,
            FetchedAt=last_fetch(slot.task for slot in status.slots),
            Slots=_show_slots(service, status.slots) if with_slots else [],
        ),
    }


def _show_slots(service: Service, slots: Sequence[Slot]) -> list[api.Slot]:
    """Return the first slots, and of the others the first with an error and the first that is abandoned."""
    numbered = list(enumerate(slots, 1))
    failing = next((number for number, slot in numbered if slot.error), 0)
    abandoned = next((number for number, slot in numbered if slot.is_abandoned), 0)
    return [
        {
            "Number": slot.task.slot if service.spec.mode is ServiceMode.REPLICATED_JOB else number,
            "State": slot.task.status.state.name.lower(),
            **omit_zero(
                NodeID=slot.task.node_id, Error=slot.error, Failures=slot.failures, Abandoned=slot.is_abandoned
            ),
        }
        for number, slot in numbered
        if number <= _MOST_SLOTS or number in (failing, abandoned)
    ]


def _show_fit(fit: NodeFit) -> api.NodeFit:
    return {
        "ID": fit.node_id,
        "Hostname": fit.hostname,
        **omit_zero(Tasks=fit.tasks, Planned=fit.planned),
        "Objections": [
            {"Filter": item.filter, "Reasons": list(item.reasons), **omit_zero(Commands=list(item.commands))}
            for item in fit.objections
        ],
        **omit_zero(Failures=fit.failures),
    }
