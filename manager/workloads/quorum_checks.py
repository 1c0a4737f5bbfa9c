"""Checks that a service can keep the quorum that its label asks for."""

from dataclasses import replace

from core.errors import ServiceRefused
from core.model import Service, ServiceMode, ServiceSpec
from core.settings.quorum import FAMILY, LABEL, MAX_MEMBERS
from core.settings.service import settings_of
from core.settings.volumes import PLACEMENT, SHARING, Policy
from manager.rules import members
from manager.rules.bindings import bindings_of
from manager.rules.conditions import serving_tasks
from manager.rules.tasks import replicas_of
from manager.state.store import View


def check_quorum(view: View, spec: ServiceSpec, current: Service | None) -> None:
    """Raise ServiceRefused for a quorum that is wrong or cannot be kept."""
    settings = FAMILY.checked(spec)
    if settings is None:
        return
    service = replace(current or Service(), spec=spec)
    reason = _wrong_size(service, settings.size) or _wrong_volumes(view, service) or _shared_node(view, service)
    if not reason and current is not None:
        reason = _needed_surplus(view, current, replicas_of(service), settings.size)
    if reason:
        raise ServiceRefused(spec.name, f"{LABEL}={settings.size} {reason}")


def _wrong_size(service: Service, quorum: int) -> str:
    settings = settings_of(service.spec)
    if service.spec.mode is not ServiceMode.REPLICATED or settings.sidecar or settings.autoscale:
        return "needs a fixed number of replicas: remove it from global or autoscaled services, jobs and sidecars"
    replicas = replicas_of(service)
    if replicas > MAX_MEMBERS:
        return f"allows at most {MAX_MEMBERS} replicas: use fewer"
    if 0 < replicas <= quorum:
        return f"needs at least {quorum + 1} replicas, so that one may stop, but there are {replicas}: change either"
    return ""


def _wrong_volumes(view: View, service: Service) -> str:
    own = [item for item in bindings_of(view, service, 1) if item.mounted.is_per_slot and not item.is_shared]
    if not own:
        return f"needs a local volume for each replica: put {{{{.Task.Slot}}}} into its name, and do not set {SHARING}"
    if not all(binding.policy.waits for binding in own):
        return f"needs volumes that their tasks wait for: give them the label {PLACEMENT}={Policy.PIN}"
    return ""


def _shared_node(view: View, service: Service) -> str:
    slots: dict[str, int] = {}
    for slot in range(1, replicas_of(service) + 1):
        for volume in members.volumes_of(view, service, slot):
            if volume.node_id and slots.setdefault(volume.node_id, slot) != slot:
                move = f"pyswarm volume move {volume.spec.name}"
                return f"needs a node for each replica, but {volume.hostname} has the data of two: first run `{move}`"
    return ""


def _needed_surplus(view: View, current: Service, replicas: int, quorum: int) -> str:
    """Return why the service must keep its highest slots. Scaling to 0 is allowed, because it is no accident."""
    removes_healthy = replicas > 0 and any(task.slot > replicas for task in serving_tasks(view, current))
    left = sum(task.slot <= replicas for task in members.available(view, current))
    if removes_healthy and left < quorum:
        return f"would be lost, because only {left} of the first {replicas} members are available: repair them first"
    return ""
