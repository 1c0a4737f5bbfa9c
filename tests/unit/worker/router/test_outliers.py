"""Routes avoid a task that fails or hangs: in a simulation with random clients, and with the real HAProxy."""

import asyncio
from collections import Counter
from dataclasses import replace
from itertools import count
from math import inf
from random import Random

import pytest

from core.model import IngressNetwork
from core.model.routes import Route
from tests.support.servers.haproxy import haproxy, node, service
from worker.router.outliers import Outliers, Reading, Tally

__all__ = ["haproxy", "node"]
LOOP = asyncio.new_event_loop
WORKS, FAILS, HANGS = (0.05, 0.0), (0.05, 1.0), (inf, 0.0)
"""The seconds until a response, and the share of errors."""
SEEDS = pytest.mark.parametrize("seed", range(5))


class Balancer:
    def __init__(self, seed: int = 0, rate: float = 6, patience: float = 60, **tasks: tuple[float, float]) -> None:
        self.tasks = tasks
        self.outliers = Outliers()
        self.avoided_for: Counter[str] = Counter()
        self.started: Counter[str] = Counter()
        self._succeeded: Counter[str] = Counter()
        self._open: list[tuple[float, str, bool]] = []
        self._rng, self._rate, self._patience = Random(seed), rate, patience
        self._turns = count()
        self._now = 0

    def run(self, seconds: int, **tasks: tuple[float, float]) -> set[str]:
        self.tasks |= tasks
        for _ in range(seconds):
            self._send()
            self._now += 1
            self._succeeded.update(name for end, name, is_good in self._open if is_good and end <= self._now)
            self._open = [request for request in self._open if request[0] > self._now]
            in_flight = Counter(name for _, name, _ in self._open)
            tallies = {name: Tally(self.started[name], self._succeeded[name]) for name in self.tasks}
            self.outliers.observe({name: Reading(tallies[name], in_flight[name]) for name in self.tasks}, self._now)
            self.avoided_for.update(self.outliers.avoided)
            assert 2 * len(self.outliers.avoided) <= len(self.tasks)
        return set(self.outliers.avoided)

    def _send(self) -> None:
        names = [name for name in self.tasks if name not in self.outliers.avoided]
        at = float(self._now)
        while names and (at := at + self._rng.expovariate(self._rate)) < self._now + 1:
            name = names[next(self._turns) % len(names)]
            seconds, error_share = self.tasks[name]
            is_good = seconds < self._patience and self._rng.random() >= error_share
            self.started[name] += 1
            self._open.append((at + min(seconds, self._patience), name, is_good))


@SEEDS
@pytest.mark.parametrize("patience", [2, 60])
@pytest.mark.parametrize(("fault", "rate"), [(FAILS, 4), (HANGS, 4), ((0.05, 0.6), 30)])
def test_bad_task_loses_its_clients_and_gets_them_back_after_its_recovery(seed, patience, fault, rate):
    balancer = Balancer(seed, rate, patience, a=WORKS, b=WORKS, c=WORKS)
    balancer.run(30)
    assert balancer.run(10, b=fault) == {"b"}
    balancer.run(600)
    assert balancer.outliers.confirmed == ["b"]
    assert balancer.avoided_for["b"] > 560
    assert balancer.run(330, b=WORKS) == set()
    assert balancer.outliers.confirmed == []


@SEEDS
@pytest.mark.parametrize("rate", [0.2, 2, 30])
@pytest.mark.parametrize("task", [(0.05, 0.02), (0.05, 0.4), (25, 0.0), FAILS, HANGS])
def test_equal_tasks_are_never_avoided_and_neither_is_a_new_one(seed, rate, task):
    balancer = Balancer(seed, rate, a=task, b=task)
    balancer.run(200)
    balancer.run(200, c=task)
    assert not balancer.avoided_for


def test_short_stall_and_few_errors_are_tolerated():
    balancer = Balancer(rate=60, a=WORKS, b=WORKS)
    balancer.run(10)
    balancer.run(2, a=(2, 0.0))
    balancer.run(60, a=(0.05, 0.15))
    assert not balancer.avoided_for


def test_at_most_half_are_avoided_and_never_the_last():
    balancer = Balancer(a=WORKS, b=WORKS, c=WORKS)
    balancer.run(10)
    (avoided,) = balancer.run(15, b=FAILS, c=FAILS)
    balancer.tasks = {avoided: FAILS}
    assert balancer.run(1) == set()


def test_task_is_not_reported_if_its_errors_move_to_the_other_one():
    balancer = Balancer(a=WORKS, b=FAILS)
    while not balancer.run(1):
        pass
    balancer.run(20, a=(0.05, 0.5))
    assert balancer.outliers.confirmed == []


@pytest.mark.programs("haproxy", "curl")
@pytest.mark.parametrize("hangs", [False, True])
async def test_haproxy_avoids_a_bad_task_until_this_is_turned_off(node, haproxy, hangs):
    good, bad = await node.backend("good"), await node.backend("bad", 500)
    bad.hangs = hangs
    web = service("web", [Route("a.test", tls="off")], good, bad)
    await node.apply(replace(web, avoids_outliers=True))

    async def successes() -> int:
        responses = await asyncio.gather(*(haproxy.curl("http://a.test/", "--max-time", "2") for _ in range(6)))
        await asyncio.sleep(0.3)
        return sum(response.status == 200 for response in responses)

    async with asyncio.timeout(60):
        while not node.outliers:
            await successes()
    assert (node.outliers, await successes()) == (("bad",), 6)
    await node.apply(web)
    assert await successes() < 6


async def test_haproxy_avoids_unusable_tasks_while_the_route_has_another(node, haproxy):
    near, far = await node.backend("near"), await node.backend("far", 202)
    web = service("web", [Route("a.test", tls="off")], near, far)

    async def statuses(*unusable: str) -> set[int]:
        node.proxy.use_network(IngressNetwork("", "", {}, {}, frozenset(unusable)))
        await node.apply(web)
        return {(await haproxy.curl("http://a.test/")).status for _ in range(4)}

    assert await statuses("far") == {200}
    assert await statuses("far", "near") == {200, 202}
    assert await statuses("near") == {202}
    assert await statuses() == {200, 202}
