"""A service stays under the policy `safe` after `service update`."""

from dataclasses import replace

import pytest

from core.model import Availability, NodeSpec
from core.settings import ready
from manager.rules.update_order import is_safe, starts_first
from tests.support.memory.releases import SAFE_UPDATE, migration, server
from tests.support.memory.site_specs import ONE_AT_A_TIME
from tests.support.memory.stalling import three_nodes

DEFAULTS = {ready.START_PERIOD: "5m"}


def add_label(site, name: str, **fields) -> None:
    service = site.named(name)
    site.update(service.id, replace(service.spec, labels={**service.spec.labels, "owner": "ann"}, **fields))
    site.run(5)


def test_drains_move_a_stop_first_service_one_task_at_a_time():
    site = three_nodes()
    site.deploy(server("worker", "slow:15", 2, update=ONE_AT_A_TIME, labels=DEFAULTS))
    add_label(site, "worker")
    assert len(site.serving("worker")) == 2
    for task in site.live(site.named("worker").id):
        site.change_node(task.node_id, spec=NodeSpec(availability=Availability.DRAIN))
        site.run(2)
    assert site.serving("worker")


@pytest.mark.parametrize("released", [SAFE_UPDATE, ONE_AT_A_TIME], ids=["default order", "order by hand"])
def test_database_stops_first_unless_the_update_changes_its_order(released):
    site = three_nodes()
    site.deploy(server("cache", "redis:1", update=released, labels=DEFAULTS), may_stop_first=("cache",))
    add_label(site, "cache", update=SAFE_UPDATE)
    assert starts_first(site.store, site.named("cache")) == (released is ONE_AT_A_TIME)


def test_job_stays_under_the_policy():
    site = three_nodes()
    site.deploy(migration("m:1", is_job=True))
    add_label(site, "migrate")
    assert is_safe(site.store, site.named("migrate"))


def test_spec_without_the_defaults_ends_the_policy_as_with_docker_stack_deploy():
    site = three_nodes()
    site.deploy(server("worker", "worker:1", labels=DEFAULTS))
    site.update(site.named("worker").id, server("worker", "worker:1"))
    assert not is_safe(site.store, site.named("worker"))
