"""Computes what `pyswarm status` shows, and checks it against the state of the cluster."""

import re
from collections import Counter, defaultdict
from collections.abc import Sequence
from dataclasses import replace

from core.clock import SECOND
from core.ids import new_id
from core.model import Availability, ManagerStatus, Node, NodeState, Reachability, Service, ServiceMode, TaskState
from manager.diagnosis import RouteCheck, status_of
from manager.diagnosis.cluster import completed, merged, of_objects
from manager.diagnosis.risks import risks_of
from manager.finding import Code, Finding, Severity, SubjectKind
from manager.state.store import Commit
from tests.support.cluster_sim.world import World

HOUR = 3600 * SECOND
_PLACEHOLDER = re.compile(r"(?<!{){[a-z_]*}|\bNone\b")
_MANAGERS = 3


class StatusRules:
    def __init__(self, world: World, outcomes: Counter[str]) -> None:
        self._cluster = world.cluster
        self._outcomes = outcomes
        self._returns: dict[str, list[int]] = defaultdict(list)
        """When each node came back after missed heartbeats."""
        world.cluster.follower.watch(self._record_returns)

    def checked_findings(self) -> Sequence[Finding]:
        """Return the findings about the whole cluster."""
        store, now = self._cluster.store, self._cluster.now
        routes = RouteCheck(store, self._cluster.routing, now)
        findings = of_objects(store, now)
        for node in store.nodes():
            self._check_node(node, [item for item in findings if item.subject.id == node.id])
        for service in store.services():
            own = completed(service, status_of(store, service, now).findings, routes, (), now)
            self._check_service(service, own)
            findings += [replace(item, services=(service.spec.name,)) for item in own]
        _check_texts(findings)
        return merged(findings)

    def check_risks(self) -> None:
        """Check that each node that is up is examined, and that a rebalance is advised only for unspread services."""
        store = self._cluster.store
        reachable = ManagerStatus("", False, Reachability.REACHABLE)
        managers = [replace(node, manager=reachable) for node in list(store.nodes())[:_MANAGERS]]
        tx = store.transaction()
        try:
            risks = list(risks_of(tx, managers, new_id, self._cluster.now))
        finally:
            tx.rollback()
        _check_texts(risks)
        examined = {item.subject.id for item in risks if item.subject.kind is SubjectKind.NODE}
        up = {node.id for node in store.nodes() if node.status.state is not NodeState.DOWN}
        assert examined == up, f"the risks are about {sorted(examined)}, but {sorted(up)} are up"
        for risk in risks:
            if risk.command.startswith("pyswarm service rebalance"):
                self._check_rebalance(risk)

    def _check_rebalance(self, risk: Finding) -> None:
        self._outcomes["rebalance advised"] += 1
        for name in risk.services:
            tasks = self._cluster.live(self._cluster.named(name).id)
            assert {task.node_id for task in tasks} == {risk.subject.id}, f"{name} is spread, but should be rebalanced"

    def _check_node(self, node: Node, findings: Sequence[Finding]) -> None:
        has_error = any(item.code is Code.NODE and item.severity is Severity.ERROR for item in findings)
        assert has_error == (node.status.state is NodeState.DOWN), f"status is wrong about whether {node.id} is down"
        last = self._returns[node.id][-3:]
        is_often_silent = len(last) == 3 and last[-1] - last[0] <= HOUR and self._cluster.now - last[-1] <= HOUR
        has_warning = any(item.code is Code.OFTEN_SILENT for item in findings)
        assert has_warning == is_often_silent, f"status is wrong about whether {node.id} is often silent"
        self._outcomes["often silent"] += has_warning

    def _check_service(self, service: Service, findings: Sequence[Finding]) -> None:
        if service.spec.mode is not ServiceMode.REPLICATED:
            return
        store = self._cluster.store
        up = {node.id for node in store.nodes() if node.status.state is not NodeState.DOWN}
        tasks = store.tasks_of_service(service.id)
        running = {task.slot for task in tasks if task.status.state is TaskState.RUNNING and task.node_id in up}
        if len(running) >= service.spec.replicas:
            return
        self._outcomes["missing replicas"] += 1
        reasons = [item for item in findings if item.severity is not Severity.NOTE or item.code is Code.NOT_RESTARTED]
        assert reasons, f"{service.spec.name} lacks replicas, but status gives no reason: {findings}"

    def _record_returns(self, commit: Commit) -> None:
        for _, node, old in commit.events:
            if not isinstance(node, Node) or old is None or old.description is None:
                continue
            was_silent = old.status.state is NodeState.DOWN and not old.description.engine_error
            if was_silent and node.status.state is NodeState.READY and node.spec.availability is not Availability.DRAIN:
                self._returns[node.id].append(self._cluster.now)


def _check_texts(findings: Sequence[Finding]) -> None:
    for item in findings:
        assert item.message, f"a finding has no message: {item}"
        assert not _PLACEHOLDER.search(f"{item.message} {item.advice}"), f"a finding has a placeholder: {item}"
