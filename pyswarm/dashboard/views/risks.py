"""Shows the risks of `pyswarm status`: what each node's failure would cost, and the missing precautions."""

from collections.abc import Sequence

from core.words import pluralize
from pyswarm.client.connection import ApiPath
from pyswarm.client.texts.findings import RISKS, WARNING, by_nodes
from pyswarm.common import api
from pyswarm.dashboard.views.parts import Context, Tone, View, cell, fold
from pyswarm.dashboard.views.reasons import marked_up, with_command

_AFTER_THE_LOSS = "if the node is ever lost, its data can be restored: see docs/guides/recovery.md"


def risk_parts(context: Context) -> list[View]:
    """Return one line with the number of risks. It unfolds to the risks, warnings first, and the cluster's notes."""
    found = context.cluster.response(ApiPath[list[api.Finding]](RISKS)) or ()
    of_cluster = [item for item in found if item["Subject"]["Type"] == "cluster"]
    of_nodes = [_on_nodes(nodes, item) for nodes, item in by_nodes(found)]
    risks = sorted(filter(_is_risk, [*of_nodes, *of_cluster]), key=_order)
    notes = [{"kind": "text", **marked_up(f"Note: {item['Message']}.")} for item in of_cluster if not _is_risk(item)]
    if not risks:
        return notes
    groups: dict[str, list[api.Finding]] = {}
    for risk in risks:
        groups.setdefault(risk.get("Remedy", ""), []).append(risk)
    listed: View = {"kind": "risks", "items": [_with_remedy(group) for group in groups.values()]}
    return [fold("risks", _count(risks), [listed, *notes])]


def _is_risk(finding: api.Finding) -> bool:
    """Return False for a note that has no remedy and concerns no service, such as that the quorum holds."""
    return finding["Severity"] == WARNING or "Remedy" in finding or "Services" in finding


def _order(risk: api.Finding) -> tuple[bool, bool]:
    return risk["Severity"] != WARNING, "Remedy" not in risk


def _on_nodes(nodes: str, risk: api.Finding) -> api.Finding:
    return {**risk, "Message": f"if {nodes.replace(', ', ' or ')} fails: {risk['Message']}"}


def _count(risks: Sequence[api.Finding]) -> View:
    text = f"{len(risks)} {pluralize(len(risks), 'risk')}"
    if gaps := sum(risk["Severity"] == WARNING for risk in risks):
        text += f", {gaps} to act on"
    return cell(text, tone=_tone(risks[0]))


def _with_remedy(risks: Sequence[api.Finding]) -> View:
    """Return the item for risks that have the same remedy, or none."""
    shown: View = {"risks": [{**marked_up(risk["Message"]), "tone": _tone(risk)} for risk in risks]}
    remedy, command = risks[0].get("Remedy"), risks[0].get("Command", "")
    if risks[0].get("ReplacesData"):  # the risks are about nodes that are up, so the page must not offer this command
        shown["remedy"] = marked_up(_AFTER_THE_LOSS)
    elif remedy:
        shown["remedy"] = with_command(remedy, command)
    return shown


def _tone(risk: api.Finding) -> Tone:
    return "busy" if risk["Severity"] == WARNING else "idle"
