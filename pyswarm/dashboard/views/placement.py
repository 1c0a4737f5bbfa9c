"""Which nodes can run a task, and why the others cannot."""

from pyswarm.client.formatting import natural_sort_key
from pyswarm.client.texts.reasons import Reason, reasons_of
from pyswarm.common import api
from pyswarm.dashboard.views.parts import Column, Context, View, cell, link, table
from pyswarm.dashboard.views.reasons import with_command


def placement_table(context: Context, explanation: api.Explanation) -> View:
    """Return a table of the nodes in the API's response to `explain`."""
    return table(context.page, _COLUMNS, explanation["Nodes"], lambda node: node["ID"], title="Nodes")


def _fit(node: api.NodeFit) -> View:
    reasons = list(reasons_of(node))
    if failures := node.get("Failures"):
        reasons.append(Reason(failures))
    if not reasons:
        return cell("can run another task", tone="good")
    return {"list": [with_command(*reason) for reason in reasons]}


_COLUMNS: list[Column[api.NodeFit]] = [
    Column(
        "Node",
        lambda node: cell(node["Hostname"], to=link("node", node["ID"])),
        lambda node: natural_sort_key(node["Hostname"]),
    ),
    Column("Tasks", lambda node: str(node.get("Tasks", 0)), lambda node: node.get("Tasks", 0), is_number=True),
    Column("Verdict", _fit),
]
