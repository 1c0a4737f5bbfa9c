"""Finds the updates whose new tasks can get their ports in mode host only from the old ones."""

from collections.abc import Iterable
from itertools import islice

from core.model import PortConfig, PublishMode, Service, ServiceMode, TaskState
from manager.rules.handover import common_ports
from manager.rules.tasks import is_dirty, is_eligible, replicas_of
from manager.state.store import View

NO_FREE_NODE = "its port in mode host is in use on each node that suits it"


def needs_ports_of_old_tasks(view: View, service: Service) -> bool:
    """Return whether an outdated, running task has a port of the service, and no other node can take its successor."""
    if not _in_mode_host(service.spec.endpoint.ports if service.spec.endpoint else ()):
        return False
    tasks = (task for task in view.tasks_of_service(service.id) if task.status.state is TaskState.RUNNING)
    for task in (task for task in tasks if is_dirty(view, task, service)):
        if _in_mode_host(wanted for _, wanted in common_ports(_in_mode_host(task.ports), service.spec)):
            return not _has_spare_node(view, service)
    return False


def _in_mode_host(ports: Iterable[PortConfig]) -> list[PortConfig]:
    return [port for port in ports if port.publish_mode is PublishMode.HOST and port.published_port]


def _has_spare_node(view: View, service: Service) -> bool:
    """Return whether more nodes suit the service than it has replicas. A node that is down or drained may return."""
    if service.spec.mode is ServiceMode.GLOBAL:
        return False
    eligible = (node for node in view.nodes() if is_eligible(view, node, service))
    return any(islice(eligible, replicas_of(service), None))
