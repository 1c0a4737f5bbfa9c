"""The cost of a small change or of a filtered list must not depend on the size of the cluster."""

import time
from collections.abc import Callable
from dataclasses import replace
from functools import partial

import pytest

from benchmarks.changes import CHANGES, Leader
from benchmarks.store import filled
from core.model import Service
from manager.control.filters import filter_nodes, filter_services, filter_tasks
from manager.transactions.services import update_service
from tests.support.instructions import count_instructions


@pytest.fixture
def leaders() -> list[Leader]:
    """Return the leaders of a small cluster, and of a cluster with five times as many nodes and tasks."""
    return [Leader(filled(nodes, tasks)) for nodes, tasks in ((100, 400), (500, 2_000))]


def cost(leader: Leader, name: str) -> int:
    """Make the change `name` to two services. Return the number of instructions of the second change."""
    first, second = [leader.store.service(service.id) for service in list(leader.store.services())[:2]]
    change(leader, name, first)
    return count_instructions(lambda: change(leader, name, second)).total()


def change(leader: Leader, name: str, service: Service) -> None:
    leader.change(lambda tx: CHANGES[name](tx, service))


@pytest.mark.parametrize("name", CHANGES)
def test_cost_of_a_small_change_is_the_same_in_a_large_cluster(leaders: list[Leader], name: str) -> None:
    small, large = (cost(leader, name) for leader in leaders)
    assert large < 1.3 * small, f"{name}: {large} instructions in the large cluster, {small} in the small cluster"


def test_new_number_of_replicas_does_not_check_the_slots_for_an_update(leaders: list[Leader]) -> None:
    """This check would be slow, because large services have thousands of slots."""
    leader = leaders[0]
    service = next(iter(leader.store.services()))
    assert count_instructions(lambda: change(leader, "scale a service by one", service))["Rollout.update"] == 0

    # An update with a new task spec checks the slots. The assertion fails if `Rollout.update` was renamed.
    service = leader.store.service(service.id)
    spec = replace(service.spec, task=replace(service.spec.task, force_update=1))
    update = partial(update_service, service_id=service.id, version=service.meta.version, spec=spec, now=time.time_ns())
    assert count_instructions(lambda: leader.change(update))["Rollout.update"] > 0


def test_filtered_lists_do_not_visit_all_objects(leaders: list[Leader]) -> None:
    """A visit of all 500 nodes or 2,000 tasks takes more than 5,000 instructions."""
    store = leaders[1].store
    service, node = next(iter(store.services())), next(iter(store.nodes()))
    lists: list[Callable[[], object]] = [
        lambda: filter_tasks(store, {"service": [service.spec.name]}),
        lambda: filter_tasks(store, {"node": [node.id]}),
        lambda: filter_tasks(store, {"label": ["com.docker.stack.namespace=shop"]}),
        lambda: filter_nodes(store, {"id": [node.id]}),
        lambda: filter_services(store, {"id": [service.id]}),
    ]
    for read in lists:
        assert count_instructions(read).total() < 3_000
