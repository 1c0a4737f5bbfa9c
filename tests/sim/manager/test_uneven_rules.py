"""Breaks the product on purpose, and checks that the rules for nodes that differ detect it."""

from collections.abc import Callable
from importlib import import_module
from typing import NamedTuple

import pytest

from core.model import ClusterTime
from core.settings.retention import Retention
from identity.credentials import Credentials
from manager.rules import nodes
from manager.server.timekeeping import Timekeeper
from manager.state.store import store
from manager.transactions import services
from manager.workloads import cron_runs
from tests.support.cluster_sim.mixed.specs import DAY, MINUTE
from tests.support.cluster_sim.mixed.uneven import faults, networks, run
from tests.support.data.certificates import issue_with_start_date
from worker.network.peers import link
from worker.network.peers.tracker import Peers
from worker.volumes.rules import CopyClocks

pytestmark = [pytest.mark.release, pytest.mark.timeout(600)]

Patch = pytest.MonkeyPatch
MOST_SEEDS = 40


def all_peers_are_configured(patch: Patch) -> None:
    patch.setattr(networks, "without_unusable_peers", lambda described, node_id: described)


def nodes_avoid_no_peer(patch: Patch) -> None:
    patch.setattr(Peers, "unusable", lambda self: frozenset())


def nodes_avoid_peers_for_good(patch: Patch) -> None:
    patch.setattr(link, "_RESPONSES_TO_RETURN", 1 << 30)


def refused_nodes_lose_their_tasks(patch: Patch) -> None:
    patch.setattr(nodes, "time_of_cluster", lambda view: ClusterTime())


def certificates_from_the_future_stay(patch: Patch) -> None:
    patch.setattr(import_module("manager.ca.signing"), "issue", issue_with_start_date)  # a function hides its name
    patch.setattr(Credentials, "is_valid_at", lambda self, now: now < self.expires_at)


def leader_ignores_steps(patch: Patch) -> None:
    patch.setattr(Timekeeper, "is_due", lambda *arguments: False)


def steps_change_ages(patch: Patch) -> None:
    patch.setattr(store, "moved", lambda item, step: item)


def jobs_forget_their_last_run(patch: Patch) -> None:
    def realigned(job, cron, rested_at, now):
        return cron_runs.with_status(job, next_at=min(job.cron.next_at, cron.schedule.next_after(now)))

    patch.setattr(cron_runs, "_realigned", realigned)


def copies_expire_by_any_clock(patch: Patch) -> None:
    patch.setattr(CopyClocks, "times", lambda self, copies, system, steady: dict.fromkeys(copies, system))


def backups_expire_by_any_date(patch: Patch) -> None:
    patch.setattr(Retention, "expired", Retention._expired_of)


def logins_are_versions(patch: Patch) -> None:
    patch.setattr(services, "changes_no_setting", lambda spec, service: False)


class Case(NamedTuple):
    break_product: Callable[[Patch], None]
    rule: str
    fault: str
    seed: int
    """It is tried first."""
    clock_error: int = 80 * DAY


CASES = [
    Case(all_peers_are_configured, "a task on a sound node does not start", "change_ip_version", 6),
    Case(refused_nodes_lose_their_tasks, "a task on a sound node is stopped", "boot_with_wrong_clock", 23),
    Case(nodes_avoid_no_peer, "clients go to a task that they cannot reach (without a leader)", "lose_managers", 2),
    Case(nodes_avoid_peers_for_good, "clients do not return to a task", "break_link", 0),
    Case(certificates_from_the_future_stay, "a node keeps a certificate that is not valid", "step_clock", 2),
    Case(leader_ignores_steps, "a cron job misses its time", "boot_with_wrong_clock", 4, -40 * MINUTE),
    Case(jobs_forget_their_last_run, "a cron job runs twice for one time", "step_clock", 3, 15 * MINUTE),
    Case(steps_change_ages, "a preview is deleted before its time", "step_clock", 2),
    Case(copies_expire_by_any_clock, "the kept data of a volume is deleted", "step_clock", 9),
    Case(backups_expire_by_any_date, "one of the newest backups is deleted", "step_clock", 3),
    Case(logins_are_versions, "a new login changes a service's tasks", "change_leader", 1),
]


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.break_product.__name__)
def test_rule_detects_its_violation(case: Case, monkeypatch: Patch) -> None:
    monkeypatch.setattr(run, "_FAULTS", [(case.fault,)])
    monkeypatch.setattr(faults, "_CLOCK_ERRORS", [case.clock_error])
    case.break_product(monkeypatch)
    for seed in (case.seed, *range(MOST_SEEDS)):
        if case.rule in run.UnevenSimulation(seed).run().violations:
            return
    pytest.fail(f"not detected with {MOST_SEEDS} seeds")
