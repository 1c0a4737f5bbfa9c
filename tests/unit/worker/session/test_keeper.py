"""Tests how the agent searches for the leader.

The ids in the test names refer to docs/internals/swarm-behaviour.md.
"""

import asyncio
from itertools import pairwise
from random import Random

from structlog.testing import capture_logs

from core.errors import NotLeader, PyswarmError, Removed, Unavailable
from core.timing import Timeouts, timing
from worker.session.keeper import LONGEST_PAUSE, SessionKeeper
from worker.session.managers import ManagerList


async def test_cancelled_search_ends_even_if_grpc_raises_another_error() -> None:
    tried: list[str] = []
    started = asyncio.Event()

    async def hold(addr: str, timeouts: Timeouts) -> None:
        tried.append(addr)
        started.set()
        try:
            await asyncio.Event().wait()
        except asyncio.CancelledError:
            raise NotLeader("two:2377") from None

    keeping = asyncio.create_task(SessionKeeper(ManagerList(["one:2377"]), Random(1), hold).run())
    await started.wait()
    keeping.cancel()
    async with asyncio.timeout(30):
        await asyncio.wait([keeping])
    assert tried == ["one:2377"]


async def test_removal_error_is_kept_until_a_manager_accepts_the_node() -> None:
    responses: list[PyswarmError] = [Removed("n1"), Unavailable("this manager does not know node n1 yet")]
    refusals: list[str] = []
    done = asyncio.Event()

    async def hold(addr: str, timeouts: Timeouts) -> None:
        refusals.append(keeper.refusal)
        if not responses:
            keeper.welcomed()
            refusals.append(keeper.refusal)
            done.set()
            await asyncio.Event().wait()
        raise responses.pop(0)

    keeper = SessionKeeper(ManagerList(["two:2377", "one:2377"]), Random(1), hold)
    keeping = asyncio.create_task(keeper.run())
    async with asyncio.timeout(30):
        await done.wait()
    keeping.cancel()
    await asyncio.wait([keeping])
    removed = Removed("n1").message
    assert refusals == ["", removed, removed, ""]


async def test_node_without_a_leader_warns_and_logs_each_reason_once() -> None:
    is_reachable = asyncio.Event()
    ended = asyncio.Event()

    async def hold(addr: str, timeouts: Timeouts) -> None:
        if is_reachable.is_set():
            keeper.welcomed()
            await ended.wait()
        raise Unavailable("connection refused")

    keeper = SessionKeeper(ManagerList(["one:2377"]), Random(1), hold)
    assert "has not reached a leader since its daemon started" in keeper.outage
    is_reachable.set()
    with capture_logs() as events:
        keeping = asyncio.create_task(keeper.run())
        await asyncio.sleep(1)
        assert keeper.outage == ""
        is_reachable.clear()
        ended.set()
        await asyncio.sleep(5)
        assert keeper.outage == "", "a change of the leader is no reason for a warning"
        await asyncio.sleep(60.5)
    assert keeper.outage.startswith("this node has not reached a leader for 1m5s")
    assert keeper.outage.endswith("one:2377: connection refused")
    assert [event["event"] for event in events] == ["no session"]
    is_reachable.set()
    ended.clear()
    await asyncio.sleep(5)
    assert keeper.outage == ""
    keeping.cancel()
    await asyncio.wait([keeping])


async def test_AGT_08_slow_failure_shortens_the_next_pause() -> None:
    """The duration of a failed attempt is subtracted from the next pause.

    An attempt at each of the first two managers takes 2 s. This is as long as the longest pause, so no pause follows.
    The third manager answers at once, so a pause follows.
    """
    now = asyncio.get_running_loop().time
    attempts: list[float] = []

    async def hold(addr: str, timeouts: Timeouts) -> None:
        if addr == "follower:2377":
            attempts.append(now())
            raise NotLeader("")
        await asyncio.sleep(2)
        raise Unavailable("failed to connect")

    managers = ManagerList(["off1:2377", "off2:2377", "follower:2377"])
    keeping = asyncio.create_task(SessionKeeper(managers, Random(1), hold).run())
    await asyncio.sleep(1000)
    keeping.cancel()
    await asyncio.wait([keeping])
    rounds = [later - earlier for earlier, later in pairwise(attempts)]
    assert min(rounds) >= 4
    assert max(rounds) <= 4 + LONGEST_PAUSE


async def test_pause_after_a_broken_session_is_random_up_to_the_jitter() -> None:
    now = asyncio.get_running_loop().time
    ends: list[float] = []
    pauses: list[float] = []

    async def hold(addr: str, timeouts: Timeouts) -> None:
        if ends:
            pauses.append(now() - ends[-1])
        keeper.welcomed()
        await asyncio.sleep(60)
        ends.append(now())
        raise NotLeader("two:2377")

    keeper = SessionKeeper(ManagerList(["one:2377", "two:2377"]), Random(1), hold)
    keeper.timing = timing(10_000).agent
    keeping = asyncio.create_task(keeper.run())
    await asyncio.sleep(10_000)
    keeping.cancel()
    await asyncio.wait([keeping])
    assert 0 < min(pauses) < 2
    assert 18 < max(pauses) < 22


async def test_nodes_reconnect_after_random_pauses() -> None:
    now = asyncio.get_running_loop().time
    ends: list[float] = []
    pauses: list[float] = []

    async def hold(addr: str, timeouts: Timeouts) -> None:
        if ends:
            pauses.append(now() - ends[-1])
        keeper.welcomed()
        await asyncio.sleep(60)
        ends.append(now())
        raise Unavailable("the session broke")

    keeper = SessionKeeper(ManagerList(["one:2377"]), Random(1), hold)
    keeping = asyncio.create_task(keeper.run())
    await asyncio.sleep(1000)
    keeping.cancel()
    await asyncio.wait([keeping])
    assert min(pauses) > 0
