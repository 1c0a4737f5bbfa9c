"""Chooses between a switch, batches and stop-first by a service's settings. The first rule that applies decides."""

from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

from core.model import (
    FailureAction,
    Service,
    ServiceMode,
    TaskState,
    UpdateConfig,
)
from core.model.releases import UpdatePlan
from core.settings import updates
from core.settings.releases import Method, Revert
from core.settings.service import settings_of
from manager.orchestrator.update_status import is_unfinished
from manager.releases.plan.changes import GroupChange
from manager.rules.clients import is_switching
from manager.rules.conditions import MAY_SERVE, condition_of
from manager.rules.members import quorum_of
from manager.rules.sidecars import is_sidecar
from manager.rules.tasks import replaces_tasks, replicas_of
from manager.rules.update_order import ORDERED, Obstacle, against_overlap, has_host_port, is_ordered
from manager.storage.volumes.problems import exclusive_after_update
from manager.transactions.canary_checks import shared_change
from manager.transactions.trials import needs_canary


class _Rule(NamedTuple):
    why: str
    key: str = ""


def method_for(change: GroupChange) -> UpdatePlan:
    """Return how the service's tasks are replaced if the nodes have room."""
    if not change.replaced or change.before is None:
        return UpdatePlan()
    if not change.release.is_rollback and needs_canary(change.view, change.before, change.service.spec):
        return UpdatePlan(Method.CANARY, "it has canary settings", "x-canary")
    if obstacle := next(obstacles_of(change), None):
        return replace(stop_first(change, obstacle.why, obstacle.key), is_stateful=obstacle.is_stateful)
    if rule := next(_against_switch(change, change.before), None):
        return UpdatePlan(Method.BATCHES, rule.why, rule.key)
    return UpdatePlan(Method.SWITCH, "it is a server that may run twice", updates.SWITCH)


def stop_first(change: GroupChange, why: str, key: str) -> UpdatePlan:
    staying = len(change.old_tasks) - len(change.surplus) - len(change.replaced)
    working = sum(condition_of(change.view, task) in MAY_SERVE for task in change.replaced)
    at_a_time = 1 if is_ordered(change.service.spec) else _config(change).parallelism
    others_serve = staying > 0 or 0 < at_a_time < working or quorum_of(change.service) > 0
    return UpdatePlan(Method.STOP_FIRST, why, key, has_outage=not others_serve)


def _config(change: GroupChange) -> UpdateConfig:
    spec = change.service.spec
    return (spec.rollback if change.release.is_rollback else spec.update) or UpdateConfig()


def obstacles_of(change: GroupChange) -> Iterator[Obstacle]:
    """Yield the reasons why the service stops first with its new spec."""
    view, release = change.view, change.release
    exclusive = (name for member in change.services for name in exclusive_after_update(view, member))
    return against_overlap(view, change.services, release, exclusive, release.is_rollback)


def _against_switch(change: GroupChange, before: Service) -> Iterator[_Rule]:
    yield from _by_kind_of_service(change)
    yield from _by_update_settings(change)
    yield from _by_old_tasks(change, before)


def _by_kind_of_service(change: GroupChange) -> Iterator[_Rule]:
    spec = change.service.spec
    if spec.mode is ServiceMode.GLOBAL:
        yield _Rule("it is global", "deploy.mode")
    if len(change.services) > 1:
        yield _Rule("it has sidecars")
    if replicas_of(change.service) > updates.MAX_SWITCHED:
        yield _Rule(f"it has more than {updates.MAX_SWITCHED} replicas", "deploy.replicas")
    if is_ordered(spec):
        yield _Rule("its slots are ordered", ORDERED)
    if has_host_port(spec):
        yield _Rule("a port in mode host cannot be switched", "ports")
    if settings_of(spec).canary is not None:
        yield _Rule("it has canary settings, which do not apply to this update", "x-canary")


def _by_update_settings(change: GroupChange) -> Iterator[_Rule]:
    spec, options, config = change.service.spec, change.release.options, _config(change)
    if options.revert == Revert.NEVER and not change.release.is_rollback:
        yield _Rule("a failure is not reverted", "--rollback-on-failure")
    if change.name in options.keep_paused or config.failure_action is FailureAction.CONTINUE:
        yield _Rule("its failure action keeps the new version", "deploy.update_config.failure_action")
    if config.max_failure_ratio:
        yield _Rule("some of its tasks may fail", "deploy.update_config.max_failure_ratio")
    if settings_of(spec).updates.switch:
        return
    if updates.SWITCH in spec.labels:
        yield _Rule("its label turns the switch off", updates.SWITCH)
    if not settings_of(spec).ready.ports:
        yield _Rule("it names no TCP port whose clients could switch", "expose")
    yield _Rule("its file sets a parallelism or a delay", "deploy.update_config")


def _by_old_tasks(change: GroupChange, before: Service) -> Iterator[_Rule]:
    view, old, new = change.view, change.old_spec, change.service.spec
    if is_sidecar(before):
        yield _Rule("it has been a sidecar")
    if is_unfinished(before) and not is_switching(before):
        yield _Rule("an earlier update is unfinished")
    running = [task for task in change.old_tasks.values() if task.status.state is TaskState.RUNNING]
    if not running or any(replaces_tasks(task.spec, old.task) for task in running):
        yield _Rule("it has no single running version that could be kept")
    if shared := shared_change(view, old, new):
        yield _Rule(f"a switch cannot {shared}")
    if not replaces_tasks(old.task, new.task):
        yield _Rule("its containers stay the same, and only its constraints or routes change")
