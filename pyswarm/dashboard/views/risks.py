"""Shows the risks of `pyswarm status`: what each node's failure would cost, and the missing precautions."""

from pyswarm.client.connection import ApiPath
from pyswarm.client.texts.findings import RISKS, WARNING, by_nodes
from pyswarm.common import api
from pyswarm.dashboard.views.parts import Cell, Column, Context, View, table
from pyswarm.dashboard.views.reasons import with_command, with_commands


def risk_parts(context: Context) -> list[View]:
    """Return a table with a row for each remedy, those for warnings first, and then the notes about the cluster."""
    found = context.cluster.response(ApiPath[list[api.Finding]](RISKS)) or ()
    of_cluster = [item for item in found if item["Subject"]["Type"] == "cluster"]
    of_nodes = [_on_nodes(nodes, item) for nodes, item in by_nodes(found)]
    risks = sorted(filter(_is_risk, [*of_nodes, *of_cluster]), key=_order)
    groups: dict[str, list[api.Finding]] = {}
    for risk in risks:
        groups.setdefault(risk.get("Remedy", ""), []).append(risk)
    columns: list[Column[str]] = [
        Column("Remedy", lambda remedy: _remedy(groups[remedy][0]), is_long=True),
        Column("Risk", lambda remedy: {"list": [_cost(risk) for risk in groups[remedy]]}),
    ]
    parts = [table(context.page, columns, groups, str, title="Risks")] if groups else []
    parts += [{"kind": "text", "text": f"Note: {item['Message']}."} for item in of_cluster if not _is_risk(item)]
    return parts


def _is_risk(finding: api.Finding) -> bool:
    """Return False for a note that has no remedy and concerns no service, such as that the quorum holds."""
    return finding["Severity"] == WARNING or "Remedy" in finding or "Services" in finding


def _order(risk: api.Finding) -> tuple[bool, bool]:
    return risk["Severity"] != WARNING, "Remedy" not in risk


def _on_nodes(nodes: str, risk: api.Finding) -> api.Finding:
    return {**risk, "Message": f"if {nodes.replace(', ', ' or ')} fails: {risk['Message']}"}


def _remedy(risk: api.Finding) -> Cell:
    return with_command(risk.get("Remedy", "none"), risk.get("Command", ""))


def _cost(risk: api.Finding) -> Cell:
    return {**with_commands(risk["Message"]), "tone": "busy" if risk["Severity"] == WARNING else "idle"}
