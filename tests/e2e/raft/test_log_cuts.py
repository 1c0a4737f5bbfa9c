"""Frozen and disconnected Raft members: no acknowledged write is lost, and no read is stale.

The ids in the test names refer to docs/internals/swarm-behaviour.md.
"""

import asyncio
import itertools
import os
from collections.abc import Awaitable, Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from core.clock import MILLISECOND, SECOND
from pyswarm.tools.dev.network import Direction
from tests.e2e.raft.member_process import Process, Refused
from tests.e2e.raft.raft_member import unpacked
from tests.e2e.raft.raft_processes import TIMING, World, processes
from tests.e2e.raft.raft_writers import WRITERS, agreed_log, check_read, has_expected_message, writing
from tests.support.system.standstill import Standstill

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(600)]
# A busy machine must not cause elections. So the timeouts are long.
SLOW_TIMING = replace(TIMING, election_min=1500 * MILLISECOND, election_max=3 * SECOND, check_quorum=3 * SECOND)
ROUNDS = 3 if "PYSWARM_TEST_LONG" in os.environ else 1
BLOCKED = 10.0
"""Seconds for which an event loop is blocked: much longer than an election."""
SEVERAL_ELECTIONS = 2 * SLOW_TIMING.election_max / SECOND


async def ask_together(member: Process, count: int, request: str, **arguments: object) -> list[Any]:
    """Send `count` requests at the same time. The response of a refused request is `Refused`."""
    requests = (member.ask(request, **arguments) for _ in range(count))
    responses: list[Any] = await asyncio.gather(*requests, return_exceptions=True)
    assert all(isinstance(response, dict | Refused) for response in responses), responses
    return responses


async def test_frozen_leader_returns_no_stale_read_and_loses_no_write(tmp_path: Path) -> None:
    refusals: list[Refused] = []
    kept: set[tuple[int, int]] = set()
    reads_answered = 0
    async with processes(tmp_path) as world:
        async with writing(world) as writers:
            for round_ in range(3):
                await writers.more(50)
                frozen = await world.leader()
                frozen.freeze()
                await world.leader(frozen)
                await writers.more(50)
                before = list(writers.acknowledged)
                extra_writer = WRITERS + round_
                reads = asyncio.create_task(ask_together(frozen, 20, "read"))
                writes = asyncio.create_task(ask_together(frozen, 1, "write", writer=extra_writer, number=1, size=8))
                await writers.more(20)
                frozen.thaw()
                for response in (*await reads, *await writes):
                    if isinstance(response, Refused):
                        refusals.append(response)
                    elif "latest" in response:
                        check_read(before, response["latest"])
                        reads_answered += 1
                    else:
                        kept.add((extra_writer, 1))
                await world.caught_up(frozen)
        assert kept <= set(map(unpacked, await agreed_log(world)))
    assert all(map(has_expected_message, refusals)), refusals
    print(f"\nrequests while frozen: {len(refusals)} refused, {reads_answered} reads and {len(kept)} writes succeeded")


async def test_RFT_07_blocked_event_loop_of_the_leader_loses_no_write(tmp_path: Path) -> None:
    """The leader's Raft thread keeps running, but cannot send messages without the event loop."""
    async with processes(tmp_path) as world:
        async with writing(world) as writers:
            for _ in range(ROUNDS):
                await writers.more(50)
                blocked = await world.leader()
                term = (await world.status(blocked))["term"]
                blocking = asyncio.create_task(blocked.ask("block", seconds=BLOCKED))
                leader = await world.leader(blocked)
                assert not blocking.done(), "the new leader must be elected while the old leader is still blocked"
                assert (await world.status(leader))["term"] > term
                await writers.more(50)
                await blocking
                await world.caught_up(blocked)
        await agreed_log(world)


async def retry_after_standstill(tmp_path: Path, attempt: Callable[[Path], Awaitable[None]]) -> None:
    """Run `attempt`. If it fails after a pause of the whole machine, run it again.

    Such a pause can cause an extra election, which makes `attempt` fail.
    """
    for number in itertools.count():
        with Standstill():
            await attempt(tmp_path / str(number))
            return


async def check_no_election(world: World, leader: Process, term: int) -> None:
    for member in world.members:

        async def follows(member: Process = member) -> dict[str, Any]:
            status = await world.status(member)
            return status if status["leader"] else {}

        status = await world.until(f"{member.name} has a leader", follows)
        assert (status["leader"], status["term"]) == (leader.node_id, term), status


@pytest.mark.parametrize("direction", ["both", "in", "out"])
async def test_disconnected_follower_causes_no_election_and_catches_up(tmp_path: Path, direction: Direction) -> None:
    await retry_after_standstill(tmp_path, lambda folder: disconnect_a_follower(folder, direction))


async def disconnect_a_follower(folder: Path, direction: Direction) -> None:
    async with processes(folder, SLOW_TIMING) as world, writing(world) as writers:
        leader = await world.leader()
        term = (await world.status(leader))["term"]
        follower = next(member for member in world.members if member is not leader)
        world.switch.cut(follower.name, direction)
        await writers.more(50)
        await asyncio.sleep(SEVERAL_ELECTIONS)
        await writers.more(300)  # the leader takes a snapshot, and the follower needs it to catch up
        world.switch.reconnect(follower.name)
        await world.caught_up(follower)
        await asyncio.sleep(SEVERAL_ELECTIONS)
        await check_no_election(world, leader, term)


@pytest.mark.parametrize("direction", ["both", "in", "out"])
async def test_disconnected_leader_is_replaced_once_and_then_follows_the_new_leader(
    tmp_path: Path, direction: Direction
) -> None:
    await retry_after_standstill(tmp_path, lambda folder: disconnect_the_leader(folder, direction))


async def disconnect_the_leader(folder: Path, direction: Direction) -> None:
    async with processes(folder, SLOW_TIMING) as world, writing(world) as writers:
        old = await world.leader()
        world.switch.cut(old.name, direction)

        async def steps_down() -> bool:
            return not (await world.status(old))["leads"]

        leader = await world.leader(old)
        term = (await world.status(leader))["term"]
        await world.until("the old leader steps down", steps_down)
        for response in await ask_together(old, 5, "read") + await ask_together(
            old, 1, "write", writer=WRITERS, number=1, size=8
        ):
            assert isinstance(response, Refused)
            assert has_expected_message(response), response
        await writers.more(300)
        await asyncio.sleep(SEVERAL_ELECTIONS)
        world.switch.reconnect(old.name)
        await world.caught_up(old)
        await asyncio.sleep(SEVERAL_ELECTIONS)
        await check_no_election(world, leader, term)
