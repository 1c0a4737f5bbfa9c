"""Time limits wait for a node that receives its image over a thin line."""

from dataclasses import replace
from functools import partial

import pytest

from core.clock import SECOND
from core.model import Task, TaskState, TaskStatus, UpdateOrder
from core.settings.releases import State
from tests.support.memory.releases import release_of, server
from tests.support.memory.site import Site, app
from tests.support.memory.stage import make_node

CLOCK_ERROR = 3600 * SECOND
"""By so much the node's clock is ahead."""


def fetch_slowly(shop: Site, service_id: str, minutes: int) -> Task:
    """Let the time pass while the service's new task reports that its image arrives. Return the task."""
    (task,) = (task for task in shop.live(service_id) if task.status.state < TaskState.RUNNING)
    for _ in range(minutes // 2):
        shop.wait(120)
        now = shop.now + CLOCK_ERROR
        shop.report_status(task.node_id, task.id, TaskStatus(now, TaskState.PREPARING, fetched_at=now))
    return shop.store.task(task.id)


@pytest.mark.parametrize("service", [server, partial(app, host="shop.test")], ids=["rolling", "switch"])
@pytest.mark.parametrize("arrives", [True, False])
def test_release_fails_only_ten_minutes_after_the_last_bytes(service, arrives: bool):
    shop = Site()
    shop.deploy(service("web", "web:1"))
    shop.send(service("web", "web:2"))
    web = shop.named("web")
    assert (web.trial is not None) == (service is not server)
    new = fetch_slowly(shop, web.id, minutes=16)
    shop.change_leader()
    shop.wait(400)
    assert release_of(shop, 2).state == State.RUNNING
    if not arrives:
        delayed = replace(new.status, timestamp=shop.now + CLOCK_ERROR, err="the engine does not answer")
        shop.report_status(new.node_id, new.id, delayed)
        shop.wait(300)
    assert shop.finish(2).state == (State.SUCCEEDED if arrives else State.REVERTED)


def test_rebalance_fails_only_ten_minutes_after_the_last_bytes():
    shop = Site()
    shop.deploy(server("web", "web:1", replicas=4))
    shop.put_node(make_node("far"))
    web = shop.rebalance(shop.named("web").id, 1, UpdateOrder.START_FIRST)
    fetch_slowly(shop, web.id, minutes=16)
    shop.wait(590)
    assert not shop.service(web.id).rebalance.completed_at
    shop.wait(11)
    assert "no task could be moved" in shop.service(web.id).rebalance.error
