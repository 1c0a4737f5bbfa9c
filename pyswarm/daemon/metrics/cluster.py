"""The metrics of the cluster: totals from each manager, and those of each service and node from the leader."""

from collections import Counter
from collections.abc import Iterable, Iterator

from prometheus_client.core import GaugeMetricFamily
from prometheus_client.metrics_core import Metric
from prometheus_client.registry import Collector

from core.model import NodeState, Service, ServiceMode, TaskState, UpdateState
from core.settings.labels import STACK
from manager.control import TaskCounts
from manager.networks.encryption_problems import unreachable_peers
from manager.rules import members
from manager.rules.conditions import serving_tasks
from manager.rules.impairments import impairment_of
from manager.rules.pressure import shortages_of
from manager.rules.sidecars import main_of
from manager.rules.tasks import is_dead, is_wanted, newest
from manager.state.store import View
from pyswarm.daemon.task_lookup import hostname

_PAUSED = (UpdateState.PAUSED, UpdateState.ROLLBACK_PAUSED)
_OF_SERVICES = {
    "swarm_service_replicas_desired": "Tasks that should run now, without completed ones and cron jobs' starting ones",
    "swarm_service_replicas_running": "Tasks that should run and do run, on nodes that are not down",
    "swarm_service_replicas_pending": "Tasks that wait for a node",
    "swarm_service_replicas_completed": "Tasks that have succeeded and are not restarted",
    "swarm_service_update_paused": "Whether an update or a rollback is paused",
    "swarm_service_stopped": "Whether `pyswarm stop` has stopped the service",
}
_LABELS = ("service_name", "stack", "mode")


def total_metrics(view: View) -> Iterator[Metric]:
    """Yield the numbers of objects. Unfinished tasks of a node that is down have the state `unknown`."""
    yield GaugeMetricFamily("swarm_manager_services_total", "Services", len(list(view.services())))
    secrets, configs = list(view.secrets()), list(view.configs())
    yield GaugeMetricFamily("swarm_manager_secrets_total", "Secrets, including old versions in use", len(secrets))
    yield GaugeMetricFamily("swarm_manager_configs_total", "Configs, including old versions in use", len(configs))
    nodes = GaugeMetricFamily("swarm_manager_nodes", "Nodes by state", labels=["state"])
    for state, count in Counter(node.status.state for node in view.nodes()).items():
        nodes.add_metric([state.name.lower()], count)
    yield nodes
    down = {node.id for node in view.nodes() if node.status.state is NodeState.DOWN}
    states = Counter(None if task.node_id in down and not is_dead(task) else task.status.state for task in view.tasks())
    tasks = GaugeMetricFamily("swarm_manager_tasks_total", "Tasks by observed state", labels=["state"])
    for task_state, count in states.items():
        tasks.add_metric(["unknown" if task_state is None else task_state.name.lower()], count)
    yield tasks


class LeaderCollector(Collector):
    """The metrics of each service and node. Only the leader exports them, so that a sum counts nothing twice.

    The constructor reads `view`. `collect` does not, so it may run in another thread.
    """

    def __init__(self, view: View, services: Iterable[tuple[Service, TaskCounts]]) -> None:
        self._services = [(service, _values(view, service, counts)) for service, counts in services]
        with_quorum = (service for service, _ in self._services if members.quorum_of(service))
        self._members = [(service, len(serving_tasks(view, service))) for service in with_quorum]
        self._nodes = [(node, hostname(view, node.id)) for node in view.nodes()]
        self._unreachable = {node.id: len(unreachable_peers(view, node)) for node in view.nodes() if node.tunnel}

    def collect(self) -> Iterator[Metric]:
        up = GaugeMetricFamily("swarm_node_up", "0 if the node is down, else 1", labels=["node_id", "node_name"])
        for node, name in self._nodes:
            up.add_metric([node.id, name], node.status.state is not NodeState.DOWN)
        yield up
        text = "Machines with a copy of the node's disk that the leader refuses; only for nodes that have some"
        clones = GaugeMetricFamily("swarm_node_clones", text, labels=["node_id", "node_name"])
        for node, name in self._nodes:
            if node.clones:
                clones.add_metric([node.id, name], len(node.clones))
        yield clones
        text = "1 for what a node lacks, so that it gets new tasks last: disk, inodes, memory or pids"
        pressure = GaugeMetricFamily("swarm_node_pressure", text, labels=["node_id", "node_name", "resource"])
        for node, name in self._nodes:
            for shortage in shortages_of(node):
                pressure.add_metric([node.id, name, shortage], 1)
        yield pressure
        text = "1 for the reason why a node is impaired: hung-disk, hung-engine, data-path or large-packets"
        impaired = GaugeMetricFamily("swarm_node_impaired", text, labels=["node_id", "node_name", "reason"])
        for node, name in self._nodes:
            if report := impairment_of(node):
                impaired.add_metric([node.id, name, report.code], 1)
        yield impaired
        text = "Nodes that this node's encrypted networks do not reach, and that are not down"
        unreachable = GaugeMetricFamily("swarm_node_unreachable_peers", text, labels=["node_id", "node_name"])
        for node, name in self._nodes:
            if node.id in self._unreachable:
                unreachable.add_metric([node.id, name], self._unreachable[node.id])
        yield unreachable
        families = [GaugeMetricFamily(name, text, labels=_LABELS) for name, text in _OF_SERVICES.items()]
        for service, values in self._services:
            labels = _labels_of(service)
            for family, value in zip(families, values, strict=True):
                family.add_metric(labels, value)
        yield from families
        yield from self._of_quorums()

    def _of_quorums(self) -> Iterator[Metric]:
        text = "Members that must stay healthy; only for services with the label pyswarm.quorum"
        quorum = GaugeMetricFamily("swarm_service_quorum", text, labels=_LABELS)
        text = "Members that count towards the quorum"
        healthy = GaugeMetricFamily("swarm_service_members_healthy", text, labels=_LABELS)
        for service, count in self._members:
            quorum.add_metric(_labels_of(service), members.quorum_of(service))
            healthy.add_metric(_labels_of(service), count)
        yield quorum
        yield healthy


def _labels_of(service: Service) -> tuple[str, ...]:
    spec = service.spec
    return spec.name, spec.labels.get(STACK, ""), spec.mode.name.lower().replace("_", "-")


def _values(view: View, service: Service, counts: TaskCounts) -> tuple[int, ...]:
    """Return the values of `_OF_SERVICES`. The service's tasks are read only if `counts` shows that some do not run."""
    main = main_of(view, service) or service
    spec, (running, desired, completed), pending = main.spec, counts, 0
    if spec.mode is ServiceMode.REPLICATED_JOB:
        desired = min(desired, max(0, spec.completions - completed))
    if running < desired:
        tasks = view.tasks_of_service(service.id)
        pending = sum(is_wanted(task) and task.status.state is TaskState.PENDING for task in tasks)
        if spec.mode is ServiceMode.REPLICATED:
            completed = _completed_slots(view, main)
            desired = max(running, desired - completed)
        if main.cron is not None:
            desired = running + pending  # else a job that starts at each scrape would seem to be down all the time
    is_paused = service.update_status is not None and service.update_status.state in _PAUSED
    return desired, running, pending, completed, is_paused and not main.is_stopped, main.is_stopped


def _completed_slots(view: View, service: Service) -> int:
    """Count the slots whose task has succeeded and was not replaced, such as that of a database migration."""
    last = filter(None, map(newest, view.slots(service.id).values()))
    return sum(task.status.state is TaskState.COMPLETE and task.desired_state is TaskState.SHUTDOWN for task in last)
