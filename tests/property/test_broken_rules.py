"""Breaks each rule of the managers on purpose, and checks that the cluster simulation detects this."""

import re
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Any

import pytest

from core.host_addresses import PortHolders
from core.model import NodeState, ServiceSpec, TaskState, UpdateOrder, UpdateState, VolumeJobKind
from core.settings.stops import StopReason
from core.settings.volumes import Policy
from manager.allocator.ports import PortTable
from manager.dispatcher.assignments import NodeSecretsAndConfigs
from manager.dispatcher.reports import record_statuses
from manager.orchestrator import (
    global_services,
    moves,
    ordered,
    reaper,
    rebalance,
    replicated,
    restart,
    rollout,
    starter,
    update,
    update_status,
    versions,
)
from manager.orchestrator.rollout import OrderedRollout, Rollout
from manager.releases import steps
from manager.releases.judge import release as progress
from manager.releases.plan import release as planning
from manager.releases.switch import steps as switch
from manager.routing import servers
from manager.rules import clients
from manager.rules.tasks import is_live, successor
from manager.scheduler import filters
from manager.scheduler.node_info import NodeInfo
from manager.state.store import Transaction, decode_entry, store, transaction
from manager.stops import gate
from manager.storage.volumes import homes, orders, placement, transfers
from manager.transactions import secrets_and_configs, services
from manager.transactions import trials as trial_status
from manager.workloads import jobs
from tests.support.cluster_sim.disk import Disk
from tests.support.cluster_sim.release_run import ReleaseSimulation
from tests.support.cluster_sim.release_switch_run import SwitchSimulation
from tests.support.cluster_sim.run import FAILURE_SECONDS, Simulation, run_seed
from tests.support.cluster_sim.volume_run import VolumeSimulation
from tests.support.memory import small_cluster
from worker.volumes import rules
from worker.volumes.rules import Step

# Some broken rules need many simulations, which take minutes on a slow machine.
pytestmark = [pytest.mark.nightly, pytest.mark.timeout(600)]

Patch = Callable[[pytest.MonkeyPatch], None]
MOST_SEEDS = 60
"""Each broken rule must be detected within this number of simulations."""
SHORT = 30
"""The simulated seconds with failures in the first simulation. The other simulations use FAILURE_SECONDS."""


def no_restarts(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(replicated, "restart", lambda tx, service, task, ids, now: None)


def no_scaling_down(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(replicated, "_scale_down_order", lambda filled, slots: iter(()))


def duplicate_tasks(patch: pytest.MonkeyPatch) -> None:
    def replace_task(tx: Transaction, service: Any, task: Any, reason: Any, ids: Any, now: int) -> None:
        gate.stop(tx, task, StopReason.NOT_NEEDED)
        tx.create(successor(service, task, ids, now))
        tx.create(successor(service, task, ids, now))

    patch.setattr(restart, "replace_task", replace_task)
    patch.setattr(moves, "replace_task", replace_task)


def tasks_on_lost_nodes(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(replicated, "must_leave", lambda node: False)
    patch.setattr(global_services, "reason_to_vacate", lambda node: None)


def tasks_on_drained_nodes(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(NodeInfo, "usable", property(lambda self: self.node.status.state is NodeState.READY, _ignored))


def _ignored(info: NodeInfo, value: bool) -> None: ...


def ignored_constraints(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(filters, "matches", lambda constraints, node: True)


def ignored_reservations(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(NodeInfo, "hold", lambda self, task_id, claim: self.claims.__setitem__(task_id, claim))


def shared_host_ports(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(NodeInfo, "host_ports", property(lambda self: PortHolders(), _ignored))
    patch.setattr(PortHolders, "remove", lambda *_: None)


def shared_named_resource(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(
        NodeInfo,
        "assign_generic_resources",
        lambda self, wanted: tuple(
            next(one for one in self.resources.generic if one.kind == kind) for kind, _ in wanted if kind == "gpu"
        ),
    )


def ignored_replica_limit(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(NodeInfo, "tasks_of", lambda self, service_id: 0)


def outdated_reports(patch: pytest.MonkeyPatch) -> None:
    def record(tx: Transaction, node_id: str, statuses: Any) -> None:
        for task_id, status in statuses.items():
            if (task := tx.task(task_id)) is not None:
                tx.update(replace(task, status=status))

    patch.setattr(transaction, "_check_states", lambda old, new: None)
    patch.setattr(small_cluster, "record_statuses", record)


def desired_state_from_agents(patch: pytest.MonkeyPatch) -> None:
    def record(tx: Transaction, node_id: str, statuses: Any) -> None:
        record_statuses(tx, node_id, statuses)
        for task_id, status in statuses.items():
            if status.state > TaskState.RUNNING and (task := tx.task(task_id)) is not None:
                gate.stop(tx, task, StopReason.NOT_NEEDED)

    patch.setattr(small_cluster, "record_statuses", record)


def reported_state_from_managers(patch: pytest.MonkeyPatch) -> None:
    """Let managers record a task as stopped before its agent reports the end."""

    def stop(tx: Transaction, task: Any, reason: StopReason, now: int = 0) -> None:
        gate.stop(tx, task, reason, now)
        current = tx.task(task.id)
        if current is not None and current.status.state <= TaskState.RUNNING:
            tx.update(replace(current, status=replace(current.status, state=TaskState.SHUTDOWN)))

    patch.setattr(update, "stop", stop)


def early_task_deletion(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(reaper, "is_dead", lambda task: True)


def tasks_of_removed_services(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(reaper, "stop", lambda tx, task, reason, removes: None)


def unlimited_history(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(reaper.Reaper, "_trim", lambda self, tx, task: None)


def leaked_ports(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(PortTable, "release", lambda self, service_id: False)


def shared_ports(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(services, "_check_ports", lambda view, service_id, spec: None)
    patch.setattr(PortTable, "_check", lambda self, service_id, ports: None)


def no_updates(patch: pytest.MonkeyPatch) -> None:
    patch.setattr("manager.orchestrator.rollout.is_dirty", lambda tx, task, service: False)


def ignored_parallelism(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(Rollout, "capacity", lambda self, config: len(self.dirty))


def early_update_completion(patch: pytest.MonkeyPatch) -> None:
    """Complete an update when the last new task is created, not when it runs."""
    patch.setattr(Rollout, "done", property(lambda self: not self.dirty))


def early_rollback_completion(patch: pytest.MonkeyPatch) -> None:
    """Complete a rollback before all slots run."""
    patch.setattr(rollout, "state_of", lambda service: UpdateState.UNKNOWN)


def no_update_completion(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(update, "finish", lambda tx, service, now: None)


def ignored_update_order(patch: pytest.MonkeyPatch) -> None:
    original = update.UpdateSupervisor._replace

    def replace_task(self: Any, tx: Transaction, service: Any, tasks: Any, config: Any, now: int) -> None:
        original(self, tx, service, tasks, replace(config, order=UpdateOrder.STOP_FIRST), now)

    patch.setattr(update.UpdateSupervisor, "_replace", replace_task)


def overlapping_tasks(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(starter, "start_time", lambda view, service, task, now: now)


def ignored_rebalance_limit(patch: pytest.MonkeyPatch) -> None:
    original = rebalance.Rebalancer._begin

    def begin(self: Any, tx: Transaction, service: Any, run: Any, wanted: Any, now: int) -> None:
        original(self, tx, service, run, replace(wanted, max_unavailable=100), now)

    patch.setattr(rebalance.Rebalancer, "_begin", begin)


def ignored_job_concurrency(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(ServiceSpec, "concurrency", property(lambda self: 100))


def no_job_tasks(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(jobs.JobOrchestrator, "_begin", lambda self, tx, service_id, limit, now: None)


def no_secrets_sent(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(NodeSecretsAndConfigs, "take", lambda self, view: ([], []))


def secrets_not_removed(patch: pytest.MonkeyPatch) -> None:
    original = NodeSecretsAndConfigs.take
    patch.setattr(NodeSecretsAndConfigs, "take", lambda self, view: (original(self, view)[0], []))


def old_versions_kept(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(versions._Uses, "__contains__", lambda self, key: True)


def used_versions_deleted(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(versions._Uses, "__contains__", lambda self, key: False)


def used_secrets_removed(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(secrets_and_configs, "refers", lambda spec, keys: False)


def ignored_dependencies(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(services, "with_wait", lambda view, service: service)


def diverging_follower(patch: pytest.MonkeyPatch) -> None:
    """Let followers skip the last change of an entry with more than three changes."""

    def decode(data: bytes, known: Any) -> Any:
        changes, *rest = decode_entry(data, known)
        return changes[: max(3, len(changes) - 1)], *rest

    patch.setattr(store, "decode_entry", decode)


@pytest.mark.parametrize(
    ("break_rule", "seed", "caught"),
    [
        (no_restarts, 3, "live tasks instead of"),
        (no_scaling_down, 54, "live tasks instead of"),
        (duplicate_tasks, 0, "has 2 live tasks"),
        (tasks_on_lost_nodes, 11, "is on a node that it must leave"),
        (tasks_on_drained_nodes, 11, "was assigned to a node that accepts no tasks"),
        (ignored_constraints, 3, "is in another zone"),
        (ignored_reservations, 16, "which is more than the node has"),
        (shared_host_ports, 37, "host port of .* was assigned twice"),
        (shared_named_resource, 103, "named resource of .* was assigned twice"),
        (ignored_replica_limit, 11, "copies of"),
        (outdated_reports, 6, "went back"),
        (desired_state_from_agents, 0, "an agent set the desired state"),
        (reported_state_from_managers, 31, "a manager set the state"),
        (early_task_deletion, 1, "was deleted while it was"),
        (tasks_of_removed_services, 13, "has no service"),
        (unlimited_history, 3, "task objects"),
        (leaked_ports, 8, "is NEW: port"),
        (shared_ports, 358, "two services publish the same port"),
        (no_updates, 6, "was not updated"),
        (ignored_parallelism, 6, "slots of .* are updated at a time"),
        (early_update_completion, 6, "COMPLETED, but .* has another spec"),
        (early_rollback_completion, 35, "is rolled back, but .* does not run"),
        (no_update_completion, 47, "has not ended"),
        (ignored_update_order, 11, "was stopped before another task of its slot ran"),
        (overlapping_tasks, 0, "slot .* runs"),
        (ignored_rebalance_limit, 710, "are moved at a time"),
        (ignored_job_concurrency, 2, "are in progress; the limit is"),
        (no_job_tasks, 2, "completed slots"),
        (no_secrets_sent, 9, "starts, but its node lacks"),
        (secrets_not_removed, 33, "has the secrets and configs"),
        (old_versions_kept, 20, "old version"),
        (used_versions_deleted, 48, "was deleted although"),
        (used_secrets_removed, 48, "refers to deleted secrets or configs"),
        (ignored_dependencies, 15, "started too early"),
        (diverging_follower, 0, "the managers' .* differ"),
    ],
)
def test_simulation_detects_broken_rule(
    break_rule: Patch, seed: int, caught: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    break_rule(monkeypatch)
    check_detection(Simulation, seed, caught)


def overlapping_writers(patch: pytest.MonkeyPatch) -> None:
    """Let start-first updates start a second container on a volume."""
    patch.setattr(update_status, "is_exclusive", lambda view, service: False)
    patch.setattr(rules, "must_wait", lambda task, claim, other: False)


def no_wait_on_the_node(patch: pytest.MonkeyPatch) -> None:
    """Let only managers wait for an old container. They lose sight of it when its service is removed."""
    patch.setattr(rules, "must_wait", lambda task, claim, other: False)


def pinned_tasks_fail_over(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(Policy, "waits", property(lambda self: False))


def ignored_homes(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(placement, "bindings_of", lambda view, service, slot, spec: [])


def data_left_in_silence(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(homes, "left_behind", lambda volume, reason, now, was_missing=False: None)


def other_step(patch: pytest.MonkeyPatch, right: Step, wrong: Step) -> None:
    original = rules.next_step
    patch.setattr(rules, "next_step", lambda *facts: wrong if (step := original(*facts)) is right else step)


def missing_volumes_created(patch: pytest.MonkeyPatch) -> None:
    other_step(patch, Step.MISSING, Step.CREATE)


def old_homes_kept(patch: pytest.MonkeyPatch) -> None:
    other_step(patch, Step.SET_ASIDE, Step.NONE)


def no_final_copy(patch: pytest.MonkeyPatch) -> None:
    """End a move with the copy that was made while the tasks ran."""
    for module in (orders, transfers):
        patch.setattr(module, "sender_kind", lambda transfer: VolumeJobKind.PRECOPY)
    put = Disk.put
    patch.setattr(Disk, "put", lambda self, copy, rows: put(self, copy._replace(is_complete=True), rows))


def expiring_data(patch: pytest.MonkeyPatch) -> None:
    """Let all data expire that is set aside, not only the source of a move."""
    patch.setattr(orders, "VolumeHome", partial(orders.VolumeHome, was_moved=True))


def endless_transfers(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(transfers, "_has_stopped", lambda view, volume, transfer: False)


def ignored_start_order(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(ordered, "_must_wait", lambda view, service, slot: False)


def upward_updates(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(OrderedRollout, "next_dirty", lambda self: min(self.dirty))


VOLUME_RULES = [
    (overlapping_writers, 5, "two writers: .* runs on"),
    (no_wait_on_the_node, 5, "two writers: .* runs on"),
    (pinned_tasks_fail_over, 36, "two writers: .* on node-"),
    (pinned_tasks_fail_over, 11, "starts on an empty volume"),
    (ignored_homes, 0, "was assigned without a claim"),
    (data_left_in_silence, 1, "starts on an empty volume"),
    (missing_volumes_created, 1, "starts on an empty volume"),
    (old_homes_kept, 0, "two homes"),
    (no_final_copy, 4, "without the rows"),
    (expiring_data, 0, "rows were deleted without a command, or will expire"),
    (endless_transfers, 1, "has not ended|is moving to|is being restored"),
    (ignored_start_order, 4, "started before the slot before it ran"),
    (upward_updates, 47, "was updated before slot"),
]


@pytest.mark.parametrize(("break_rule", "seed", "caught"), VOLUME_RULES)
def test_simulation_with_volumes_detects_broken_rule(
    break_rule: Patch, seed: int, caught: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    break_rule(monkeypatch)
    check_detection(VolumeSimulation, seed, caught)


def updates_without_waiting(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(progress.Judge, "_waits_by_itself", lambda self, spec: True)


def migrations_at_each_deployment(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(planning, "has_completed", lambda view, service: False)
    patch.setattr(steps, "_must_run_again", lambda view, service, spec: not spec.mode.is_job)


def endless_releases(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(steps, "_finish", lambda tx, release: None)
    patch.setattr(steps, "_expired", lambda *_: None)


def incomplete_reverts(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(progress, "needs_revert", lambda release, member, service: False)


RELEASE_RULES = [
    (updates_without_waiting, "starts before migration"),
    (migrations_at_each_deployment, "runs again after it has succeeded"),
    (endless_releases, "a release does not end"),
    (incomplete_reverts, "is reverted, but .* has another spec"),
]


@pytest.mark.parametrize(("break_rule", "caught"), RELEASE_RULES)
def test_simulation_with_releases_detects_broken_rule(
    break_rule: Patch, caught: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    break_rule(monkeypatch)
    with pytest.raises(AssertionError, match=caught):  # noqa: PT012
        for seed in range(MOST_SEEDS):
            ReleaseSimulation(seed).run()


def switches_before_tasks_are_ready(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(switch, "serves", lambda view, task: is_live(task))


def early_removals(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(planning, "with_removal_times", lambda view, changed, services, wanted: changed)


def both_versions_serve(patch: pytest.MonkeyPatch) -> None:
    for module in (clients, servers):
        patch.setattr(module, "has_active_version", lambda service, task: True)


def reverts_restart_old_tasks(patch: pytest.MonkeyPatch) -> None:
    def stop_all(tx: Transaction, service: Any) -> None:
        for task in list(tx.tasks_of_service(service.id)):
            if task.is_on_trial or task.slot > 1:
                gate.stop(tx, task, StopReason.NOT_NEEDED)

    patch.setattr(trial_status, "stop_new_tasks", stop_all)
    patch.setattr("tests.support.cluster_sim.log_rules.LogRules._check_start_first", lambda self, events: None)


SWITCH_RULES = [
    (switches_before_tasks_are_ready, "has lost its last ready tasks"),
    (early_removals, "has lost its last ready tasks"),
    (both_versions_serve, "leads to two versions"),
    (reverts_restart_old_tasks, "is restarted, although it has the version|stops during a switch"),
]


@pytest.mark.parametrize(("break_rule", "caught"), SWITCH_RULES)
def test_simulation_with_switches_detects_broken_rule(
    break_rule: Patch, caught: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    break_rule(monkeypatch)
    with pytest.raises(AssertionError, match=caught):  # noqa: PT012
        for seed in range(MOST_SEEDS):
            SwitchSimulation(seed).run()


def check_detection(kind: type[Simulation], seed: int, caught: str) -> None:
    """Run a short simulation with `seed`. If it does not detect the broken rule, try other seeds."""
    errors = set()
    for number, seconds in ((seed, SHORT), *((other, FAILURE_SECONDS) for other in range(MOST_SEEDS))):
        try:
            run_seed(number, seconds, kind)
        except AssertionError as error:
            errors.add(str(error))
            if re.search(caught, str(error)):
                return
    pytest.fail(f"not detected with {MOST_SEEDS} seeds; other errors: {errors}")
