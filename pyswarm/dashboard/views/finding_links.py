"""Links from a finding to the tab that has the answer."""

from pyswarm.common import api
from pyswarm.dashboard.cluster import Cluster
from pyswarm.dashboard.views.parts import View, cell, link

_IN_LOGS = "cron failing-requests failures health killed not-listening not-ready not-restarted outlier starting update"
_TABS = {
    **dict.fromkeys(_IN_LOGS.split(), ("logs", "Logs")),
    "autoscale": ("day", "Last day"),
    "out-of-memory": ("day", "Last day"),
    "placement": ("placement", "Placement"),
    "rolled-back": ("history", "History"),
}
"""The paths and titles of a service's tabs, by the codes of findings."""


def link_for_code(finding: api.Finding) -> View | None:
    """Return a link to the tab of the finding's service that says more about problems of this kind."""
    if finding["Code"] not in _TABS or finding["Subject"]["Type"] not in ("service", "task", "route"):
        return None
    tab, title = _TABS[finding["Code"]]
    return cell(title, to=link("service", finding["Services"][0], tab))


def link_for_command(cluster: Cluster, command: str) -> View | None:
    """Return a link to the page that shows what the command prints; None if no page does."""
    match command.split()[1:]:
        case ["service", "logs", name]:
            return cell("Logs", to=link("task" if name in cluster.tasks else "service", name, "logs"))
        case ["service", "history", name]:
            return cell("History", to=link("service", name, "history"))
        case ["service", "ps" | "explain", name] | ["stats", name] if cluster.service_named(name):
            return cell(name, to=link("service", name))
        case ["stack", "releases", name]:
            return cell("Releases", to=link("stack", name, "releases"))
    return None
