"""Findings about nodes that run different versions of pyswarm."""

from collections.abc import Iterator, Sequence

from core.model import Node, Service, ServiceMode, Task
from core.settings.labels import STACK
from core.versions import mixed_versions
from manager.finding import CLUSTER, Code, Finding, Severity
from manager.rules.nodes import hostname_of
from manager.rules.outdated_nodes import OutdatedNodes
from manager.rules.releases import active_release, changed_services, services_of
from manager.rules.tasks import replicas_of
from manager.state.store import View

UPGRADE = "pyswarm node upgrade"


def of_versions(view: View) -> Iterator[Finding]:
    described = (node.description for node in view.nodes() if node.description and node.description.hostname)
    message = mixed_versions((item.hostname, item.version) for item in described)
    if not message:
        return
    if OutdatedNodes.of(view).names:
        message += (
            ". Nodes without the leader's version keep their tasks, but serve no new port or route, and updates and "
            "drains wait for them"
        )
    yield Finding(Code.VERSIONS, Severity.WARNING, message, "to upgrade all", command=UPGRADE, subject=CLUSTER)


def of_outdated_managers(nodes: Sequence[Node]) -> Iterator[Finding]:
    """Yield a finding if too few managers are upgraded. `nodes` have the status that the leader sees."""
    managers = [(node, node.manager) for node in nodes if node.manager is not None]
    outdated = sorted(hostname_of(node) for node, status in managers if status.has_other_version)
    if outdated and 2 * len(outdated) >= len(managers):
        message = (
            f"an earlier version of pyswarm runs on {', '.join(outdated)}. Until most managers are upgraded, tasks "
            "keep running, but none is replaced, and changes wait"
        )
        yield Finding(Code.VERSIONS, Severity.ERROR, message, "to upgrade all", command=UPGRADE, subject=CLUSTER)


def of_held_up_change(view: View, service: Service, live: Sequence[Task], has_old_tasks: bool) -> Iterator[Finding]:
    """Yield a finding if a change of the service, which has these live tasks, waits for the upgrade of nodes."""
    outdated = OutdatedNodes.of(view)
    if outdated.names and (change := _held_up_change(view, outdated, service, live, has_old_tasks)):
        message = f"the {change} waits, because {outdated.awaited_upgrade}"
        yield Finding(Code.VERSIONS, Severity.WARNING, message, "to upgrade all nodes", command=UPGRADE)


def _held_up_change(
    view: View, outdated: OutdatedNodes, service: Service, live: Sequence[Task], has_old_tasks: bool
) -> str:
    """Return the kind of change that waits; empty if there is none."""
    release = active_release(view, service.spec.labels.get(STACK, ""))
    if release is not None and outdated.hold_up_stack(view, release.stack):
        changed = {member.name for member in changed_services(release)}
        only_adds = changed.isdisjoint(services_of(view, release.stack))  # then no other service can say so
        return "release" if service.spec.name in changed or only_adds else ""
    if not outdated.hold_up(service):
        return ""
    if has_old_tasks or service.trial is not None:
        return "update"
    slots = {task.slot for task in live}
    has_surplus = service.spec.mode is ServiceMode.REPLICATED and len(slots) > replicas_of(service) > 0
    return "removal of replicas" if has_surplus else ""
