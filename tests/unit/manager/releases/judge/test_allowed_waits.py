"""`start_period` and `stop_grace_period` extend the time that a release may spend without progress."""

from dataclasses import replace

import pytest

from core.clock import SECOND
from core.model import HealthCheck
from core.settings.releases import Cause, State
from tests.support.memory.releases import release_of, server
from tests.support.memory.shop import Shop

PERIOD = 300 * SECOND
SLOW_START = HealthCheck(test=("CMD", "true"), start_period=PERIOD)


def worker(image: str, **fields):
    spec = server("worker", image, update=None)
    return replace(spec, task=replace(spec.task, container=replace(spec.task.container, **fields)))


def state_after(shop: Shop, seconds: int) -> str:
    shop.run(5)
    shop.wait(seconds)
    return release_of(shop, 2).state


def test_limit_counts_from_the_end_of_the_start_period():
    shop = Shop()
    shop.deploy(worker("worker:1"))
    shop.send(worker("slow:9999", health_check=SLOW_START))
    assert state_after(shop, 880) == State.RUNNING
    assert shop.finish(2, 60).cause.code == Cause.NO_PROGRESS


def test_old_task_may_use_its_grace_period():
    shop = Shop()
    shop.write(lambda tx: tx.change(tx.cluster, spec=replace(tx.cluster.spec, task_history_limit=1)))
    shop.deploy(worker("worker:1", stop_grace_period=6 * PERIOD))
    shop.keeps_running = set(shop.serving("worker"))
    shop.send(worker("slow:20"))
    assert state_after(shop, 720) == State.RUNNING
    shop.keeps_running.clear()
    assert shop.finish(2).state == State.SUCCEEDED


@pytest.mark.parametrize(
    ("spec", "is_safe"),
    [
        (worker("slow:9999"), True),
        (worker("large:9999", health_check=SLOW_START), True),
        (worker("slow:9999", health_check=SLOW_START), False),
    ],
)
def test_period_extends_nothing_if_it_is_unused_or_under_swarm(spec, is_safe: bool):
    shop = Shop()
    shop.deploy(worker("worker:1", stop_grace_period=PERIOD))
    shop.send(spec, is_safe=is_safe)
    assert state_after(shop, 620) != State.RUNNING
