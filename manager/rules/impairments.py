"""Finds impaired nodes: they send heartbeats, but their disk or engine hangs, or their link loses packets.

New tasks and clients avoid such a node where others can serve. None of its running tasks is stopped.
"""

from core.model import Binding, Node, NodeReport, Protocol
from core.model.status import LINK_FAULTS, ReportCode
from core.ports import RELAY_PORT

RELAY_BINDING = Binding(Protocol.TCP, RELAY_PORT)
_TEXTS: dict[str, str] = {
    ReportCode.HUNG_DISK: "has a disk that hangs",
    ReportCode.HUNG_ENGINE: "has an engine that does not respond",
    ReportCode.NO_INGRESS: "cannot set up the ingress network",
    ReportCode.DATA_PATH: "reaches no other node",
    ReportCode.LARGE_PACKETS: "loses large packets",
}
"""Causes come before their possible effects."""


def impairment_of(node: Node | None) -> NodeReport | None:
    """Return the report that makes the node impaired. Losses with only some partners may be the partners' fault."""
    if node is None or node.description is None or not node.description.reports:
        return None
    reports = {report.code: report for report in node.description.reports if not report.ids}
    return next((reports[code] for code in _TEXTS if code in reports), None)


def hang_of(node: Node | None) -> NodeReport | None:
    """Return the report about the node's hung disk or engine."""
    report = impairment_of(node)
    return report if report is not None and report.code not in LINK_FAULTS else None


def reaches_nobody(node: Node | None) -> bool:
    report = impairment_of(node)
    return report is not None and report.code in (ReportCode.DATA_PATH, ReportCode.NO_INGRESS)


def lacks_ingress(node: Node) -> bool:
    """Return whether the node's own fault keeps it from responding to probes and handshakes."""
    reports = node.description.reports if node.description is not None else ()
    return any(report.code == ReportCode.NO_INGRESS for report in reports)


def lacks_relay_port(node: Node) -> bool:
    """Return whether the node's relay cannot open the port for other nodes."""
    return any(error.binding == RELAY_BINDING for error in node.port_errors)


def impairment_text(node: Node | None) -> str:
    """Return the impairment as a sentence without its subject; empty if the node has none."""
    report = impairment_of(node)
    return _TEXTS[report.code] if report is not None else ""
