"""Explanations of the scheduler's decisions. Docker's API does not have them."""

from core.model import Explanation, NodeVerdict
from pyswarm.engineapi.wire.json_types import Json, omit_zero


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


def _show_verdict(verdict: NodeVerdict) -> Json:
    return {
        "ID": verdict.node_id,
        "Hostname": verdict.hostname,
        **omit_zero(Tasks=verdict.tasks, Planned=verdict.planned),
        "Objections": [{"Filter": item.filter, "Reasons": list(item.reasons)} for item in verdict.objections],
        **omit_zero(Failures=verdict.failures),
    }
