"""No acknowledged write is lost if Raft members are killed and their disks lose unsynced data.

The ids S8 and S9 in test names refer to docs/internals/raft.md, and RFT_03 to docs/internals/swarm-behaviour.md.
"""

import os
from collections import Counter
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from random import Random

import pytest

from tests.e2e.raft.member_process import Process
from tests.e2e.raft.raft_processes import TIMING, World, processes
from tests.e2e.raft.raft_writers import Writers, lost, writing
from tests.support.raft.disks import DEATHS, UNSYNCED, Platter, lose_power

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]
KILLS = int(os.environ.get("RAFT_KILLS", "10"))


async def victims(world: World, round_: int, rng: Random) -> list[Process]:
    """Return the members to kill: all members in every third round, otherwise one member, mostly the leader."""
    if round_ % 3 == 0:
        return world.members
    leader = await world.leader()
    followers = [member for member in world.members if member is not leader]
    return [leader if rng.random() < 0.6 else rng.choice(followers)]


async def wait_for_death(world: World, writers: Writers, victim: Process, where: str) -> None:
    writers.skip_pauses(TIMING.snapshot_entries)

    async def is_dead() -> bool:
        return not victim.running

    await world.until(f"{victim.name} dies {where}", is_dead)
    assert victim.exit_code == -9


async def kill_during_write(world: World, writers: Writers, victim: Process, where: str) -> None:
    """Make the victim kill itself at the point `where`, and wait until it has ended.

    The points in `DEATHS` are during a snapshot. `UNSYNCED` is between a write and its sync.
    """
    await world.caught_up(victim)
    with suppress(OSError):  # the victim may end before it answers
        await victim.ask("die", where=where)
    await wait_for_death(world, writers, victim, where)


async def test_RFT_03_acknowledged_writes_survive_kills_of_members(tmp_path: Path) -> None:
    rng, kinds = Random(1), Counter[str]()
    async with processes(tmp_path) as world, writing(world) as writers:
        for round_ in range(KILLS):
            await writers.more(rng.randint(1, 150))
            killed = await victims(world, round_, rng)
            kinds["all" if len(killed) == 3 else "one"] += 1
            if round_ % 4 == 0:
                where = DEATHS[round_ // 4 % 3]
                kinds[where] += 1
                await kill_during_write(world, writers, rng.choice(killed), where)
            for member in killed:
                member.kill()
            if len(killed) == 1:
                await writers.more(10)
            for member in killed:
                member.start()
        print(f"\n{KILLS} rounds of kill -9: {dict(kinds)}")


async def test_S8_acknowledged_writes_survive_power_losses(tmp_path: Path) -> None:
    """About half of the killed members lose unsynced data. Some are killed between a write and its sync."""
    rng, losses, gone = Random(2), 0, 0
    async with processes(tmp_path, platters=True) as world, writing(world) as writers:
        for round_ in range(KILLS):
            await writers.more(rng.randint(1, 150))
            killed = await victims(world, round_, rng)
            cut = rng.choice(killed) if round_ % 4 == 1 else None
            if cut is not None:
                await kill_during_write(world, writers, cut, UNSYNCED)
            for member in killed:
                member.kill()
            for member in killed:
                if member is cut or rng.random() < 0.5:
                    gone += lose_power(member.disk, member.platter, None if member is cut else rng)
                    losses += 1
                member.start()
        print(f"\n{KILLS} rounds: {losses} power losses removed {gone} bytes that were written but not synced")
    assert gone > 0


@pytest.mark.parametrize("where", DEATHS)
async def test_S9_member_catches_up_after_a_kill_during_a_snapshot(tmp_path: Path, where: str) -> None:
    async with processes(tmp_path, platters=True) as world, writing(world) as writers:
        await writers.more(50)
        leader = await world.leader()
        victim = next(member for member in world.members if member is not leader)
        victim.kill()
        await writers.more(TIMING.snapshot_entries + TIMING.keep_entries + 400)
        victim.start(dies=where)
        await wait_for_death(world, writers, victim, where)
        lose_power(victim.disk, victim.platter)
        victim.start()
        await world.caught_up(victim)


def test_simulated_disk_keeps_only_synced_data(tmp_path: Path) -> None:
    folder, record = tmp_path / "disk", tmp_path / "platter"
    folder.mkdir()
    platter = Platter(record)

    def sync(path: Path) -> None:
        descriptor = os.open(path, os.O_RDONLY)
        platter.sync(descriptor)
        os.close(descriptor)

    for name in ("grown", "renamed", "never named"):
        (folder / name).write_bytes(b"synced")
        sync(folder / name)
        if name == "renamed":
            sync(folder)
    (folder / "never synced").touch()
    with (folder / "grown").open("ab") as file:
        file.write(b" and more")
    os.replace(folder / "renamed", folder / "new name")
    platter.close()
    assert lose_power(folder, record) == len(b" and more")
    assert {path.name: path.read_bytes() for path in folder.iterdir()} == {"grown": b"synced", "renamed": b"synced"}


async def test_simulated_disk_loses_writes_if_the_log_does_not_sync(tmp_path: Path) -> None:
    async with processes(tmp_path, replace(TIMING, snapshot_entries=100_000), platters=True) as world:
        writers = Writers(world)
        writers.start()
        await writers.more(50)
        for member in world.members:
            await member.ask("stop_syncing")
        await writers.more(200)
        await writers.stop()
        for member in world.members:
            member.kill()
            lose_power(member.disk, member.platter)
            member.start()
        assert lost(writers.acknowledged, await world.log_of(await world.leader())) >= 150
