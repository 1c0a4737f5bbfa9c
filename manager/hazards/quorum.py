"""Rules for services with a quorum."""

from collections.abc import Iterator

from core.model import Node, Volume, VolumeAction
from core.model.container import HEALTH_INTERVAL, HEALTH_RETRIES
from core.settings.hazards import HazardCode
from core.settings.quorum import LABEL
from core.settings.service import settings_of
from core.units import format_duration
from manager.hazards.departures import reasons_to_leave
from manager.hazards.proposal import Hazard, Proposal, service_changes
from manager.hazards.services import restarted_services
from manager.rules import members
from manager.rules.conditions import serving_tasks
from manager.state.store import View

_FORCE = "Wait until `pyswarm explain` shows the other members healthy, or add --force to `pyswarm node update`"


def nodes(view: View, proposal: Proposal) -> Iterator[Hazard]:
    if proposal.updated_node is not None:
        for hazard in refusals_of_update(view, proposal.updated_node):
            yield hazard._replace(refusal="") if proposal.is_forced else hazard
    if proposal.removed_node is not None:
        for task in view.tasks_of_node(proposal.removed_node.id):
            if reason := members.why_node_is_needed(view, task):
                yield Hazard(HazardCode.QUORUM, reason)


def refusals_of_update(view: View, node: Node) -> Iterator[Hazard]:
    """Yield the needed members that the node's new spec would stop. The leader refuses this for all clients."""
    for task, _ in reasons_to_leave(view, node):
        if reason := members.why_node_is_needed(view, task):
            yield Hazard(HazardCode.QUORUM, reason, _FORCE, task.service_name)


def waiting_updates(view: View, proposal: Proposal) -> Iterator[Hazard]:
    for service in restarted_services(view, proposal):
        quorum = settings_of(proposal.specs.get(service.spec.name, service.spec)).quorum
        if quorum and 0 < (count := len(serving_tasks(view, service))) <= quorum:
            yield Hazard(
                HazardCode.QUORUM,
                f"only {count} of the members of {service.spec.name} are healthy, so the update cannot restart these "
                f"while the quorum is {quorum}. Repair the others, or lower {LABEL} and accept an outage",
                service=service.spec.name,
            )


def hasty_updates(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Warn if an update or its rollback goes on before a health check can notice that it has broken another member."""
    for service in restarted_services(view, proposal):
        spec = proposal.specs.get(service.spec.name, service.spec)
        check = spec.task.container.health_check
        if not settings_of(spec).quorum or check is None or check.test == ("NONE",):
            continue
        needed = (check.interval or HEALTH_INTERVAL) * (check.retries or HEALTH_RETRIES)
        configs = {"update_config": spec.update, "rollback_config": spec.rollback}
        hasty = [key for key, config in configs.items() if config is None or config.delay < needed]
        if hasty:
            wait = format_duration(needed)
            yield Hazard(
                HazardCode.QUORUM,
                f"a broken member of {spec.name} still counts for up to {wait}, so the next one may stop although "
                f"the quorum needs it. Set `delay: {wait}` in {' and '.join(hasty)}",
                service=spec.name,
            )


def new_quorums(view: View, proposal: Proposal) -> Iterator[Hazard]:
    for old, new in service_changes(view, proposal):
        if old is not None and members.quorum_of(new) and not members.quorum_of(old):
            name = new.spec.name
            yield Hazard(
                HazardCode.QUORUM,
                f"tasks of {name} from before {LABEL} are still stopped if their health check fails. To replace them "
                f"in turn, run `pyswarm service update --force {name}` afterwards",
            )


def restores(view: View, proposal: Proposal) -> Iterator[Hazard]:
    for command in proposal.volume_commands:
        volume = view.named(Volume, command.new_name or command.name)
        if command.action is VolumeAction.RESTORE and volume and (service := members.service_of(view, volume)):
            yield Hazard(
                HazardCode.QUORUM,
                f"the other members of {service.spec.name} keep their data, and may overwrite the restored data or "
                "fail to replicate it. Empty their volumes with `pyswarm volume forget` before they start",
            )
