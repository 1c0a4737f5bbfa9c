"""Time limits wait for a node that receives its image over a thin line."""

from functools import partial

import pytest

from core.docker.images import reference_of
from core.model import TaskState, UpdateOrder
from core.settings.releases import State
from tests.support.memory.releases import release_of, server
from tests.support.memory.stage import make_node
from tests.support.memory.stored_images import fetch_slowly, image_spec, push_to
from tests.unit.manager.control.releases.site import Site, app

IMAGE = image_spec("web", 2)


def with_image() -> tuple[Site, str]:
    shop = Site()
    return shop, shop.write(lambda tx: push_to(tx, IMAGE, "node-0", shop.now))


@pytest.mark.parametrize("service", [server, partial(app, host="shop.test")], ids=["rolling", "switch"])
@pytest.mark.parametrize("arrives", [True, False])
def test_release_fails_only_ten_minutes_after_the_last_bytes(service, arrives: bool):
    shop, image_id = with_image()
    shop.deploy(service("web", "web:1"))
    shop.send(service("web", reference_of(IMAGE)))
    web = shop.named("web")
    assert (web.trial is not None) == (service is not server)
    (new,) = (task for task in shop.live(web.id) if task.status.state < TaskState.RUNNING)
    shop.report(new.id, TaskState.PREPARING)
    fetch_slowly(shop, image_id, minutes=15)
    shop.change_leader()
    shop.wait(400)
    assert release_of(shop, 2).state == State.RUNNING
    if not arrives:
        shop.wait(300)
    assert shop.finish(2).state == (State.SUCCEEDED if arrives else State.REVERTED)


def test_rebalance_fails_only_ten_minutes_after_the_last_bytes():
    shop, image_id = with_image()
    shop.deploy(server("web", reference_of(IMAGE), replicas=4))
    shop.put_node(make_node("far"))
    web = shop.rebalance(shop.named("web").id, 1, UpdateOrder.START_FIRST)
    fetch_slowly(shop, image_id, minutes=15)
    assert not shop.service(web.id).rebalance.completed_at
    shop.wait(601)
    assert "no task could be moved" in shop.service(web.id).rebalance.error
