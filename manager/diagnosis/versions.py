"""Findings about nodes that run different versions of pyswarm."""

from collections.abc import Iterator, Sequence

from core.model import Node, Service
from core.settings.labels import STACK
from core.versions import mixed_versions
from manager.finding import CLUSTER, Code, Finding, Severity
from manager.rules.nodes import hostname_of
from manager.rules.outdated_nodes import OutdatedNodes
from manager.rules.releases import active_release
from manager.state.store import View

_UPGRADE = "pyswarm node upgrade"


def of_versions(view: View) -> Iterator[Finding]:
    described = (node.description for node in view.nodes() if node.description and node.description.hostname)
    message = mixed_versions((item.hostname, item.version) for item in described)
    if not message:
        return
    if OutdatedNodes.of(view).names:
        message += ". Nodes without the leader's version keep their tasks, but get no changes, so updates wait for them"
    yield Finding(Code.VERSIONS, Severity.WARNING, message, "to upgrade all", command=_UPGRADE, subject=CLUSTER)


def of_outdated_managers(nodes: Sequence[Node]) -> Iterator[Finding]:
    """Yield a finding if too few managers are upgraded. `nodes` have the status that the leader sees."""
    managers = [(node, node.manager) for node in nodes if node.manager is not None]
    outdated = sorted(hostname_of(node) for node, status in managers if status.has_other_version)
    if outdated and 2 * len(outdated) >= len(managers):
        message = (
            f"an earlier version of pyswarm runs on {', '.join(outdated)}. Until most managers are upgraded, tasks "
            "keep running, but none is replaced, and changes wait"
        )
        yield Finding(Code.VERSIONS, Severity.ERROR, message, "to upgrade all", command=_UPGRADE, subject=CLUSTER)


def of_held_up_change(view: View, service: Service, has_old_tasks: bool) -> Iterator[Finding]:
    """Yield a finding if the service's update, or the release of its stack, waits for the upgrade of nodes."""
    is_released = active_release(view, service.spec.labels.get(STACK, "")) is not None
    if not (is_released or has_old_tasks or service.trial is not None):
        return
    outdated = OutdatedNodes.of(view)
    if outdated.hold_up(service):
        message = f"the {'release' if is_released else 'update'} waits, because {outdated.awaited_upgrade}"
        yield Finding(Code.VERSIONS, Severity.WARNING, message, "to upgrade all nodes", command=_UPGRADE)
