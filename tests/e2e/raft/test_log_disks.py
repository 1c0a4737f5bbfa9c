"""Tests Raft members with a full disk, an incomplete log or a damaged log.

pyswarm corrects the defect S8 of the Raft library pysyncobj; see docs/internals/raft.md.
"""

import re
from functools import partial
from pathlib import Path

import pytest

from tests.e2e.raft.member_process import Process
from tests.e2e.raft.raft_processes import World, processes
from tests.e2e.raft.raft_writers import Writers, writing

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(600)]
FULL = r"cannot write {raft}/\S+: No space left on device\. To protect acknowledged data, this manager stops; .*"
DAMAGED = (
    r"{file}: a record is damaged at byte (\d+)\. This manager cannot start\. The other managers have the "
    r"data: on one of them run `pyswarm node demote {node}`, then `pyswarm node promote {node}`, .*"
)


async def any_follower(world: World) -> Process:
    leader = await world.leader()
    return next(member for member in world.members if member is not leader)


async def knows_all_members(world: World, member: Process) -> bool:
    """Return whether the member has applied the change that made it a member again."""
    return len((await world.status(member))["members"]) == len(world.members)


async def wait_for_failure(world: World, member: Process) -> str:
    """Wait until the member stops itself, and return its last message."""

    async def has_stopped() -> bool:
        return not member.running

    await world.until(f"{member.name} stops", has_stopped)
    assert member.exit_code == 1
    return member.last_line


def fill(member: Process) -> Path:
    """Fill the member's disk with a file, and return the file's path."""
    filler = member.disk / "filler"
    with filler.open("wb", buffering=0) as file:
        for size in (1 << 16, 1 << 9):
            try:
                while True:
                    file.write(bytes(size))
            except OSError:
                pass
    return filler


def latest_file(member: Process) -> Path:
    return max(member.raft.glob("*.wal"))


@pytest.mark.parametrize("leads", [False, True])
async def test_member_with_a_full_disk_stops_and_catches_up_once_there_is_space(tmp_path: Path, leads: bool) -> None:
    async with processes(tmp_path, disk_size="8m") as world, writing(world) as writers:
        await writers.more(100)
        victim = await world.leader() if leads else await any_follower(world)
        filler = fill(victim)
        error = await wait_for_failure(world, victim)
        assert re.fullmatch(FULL.format(raft=victim.raft), error), error
        await writers.more(300)
        victim.start()
        error = await wait_for_failure(world, victim)
        assert re.fullmatch(FULL.format(raft=victim.raft), error), error
        filler.unlink()
        victim.start()
        await world.caught_up(victim)


async def truncate_last_record(world: World, writers: Writers, victim: Process, left: int) -> None:
    """Kill the member `victim`, truncate the last record of the member's log, and restart the member.

    `left` is the new length of the record in bytes. If it is negative, remove this number of bytes instead.
    """
    victim.kill()
    path = latest_file(victim)
    data = path.read_bytes()
    start = data.rindex(b"\xf7PSJ")
    path.write_bytes(data[: start + left] if left > 0 else data[:left])
    await writers.more(20)
    victim.start()
    await world.caught_up(victim)
    assert (
        f"path={path} " in re.sub(r"\x1b\[\d*m", "", victim.log.read_text()).partition("left an incomplete record")[2]
    )


async def test_S8_incomplete_last_record_is_removed_and_the_member_catches_up(tmp_path: Path) -> None:
    async with processes(tmp_path) as world, writing(world) as writers:
        for left in (1, 20, -1, -9):
            await writers.more(60)
            await truncate_last_record(world, writers, await any_follower(world), left)


async def test_S8_error_of_a_damaged_log_explains_the_repair(tmp_path: Path) -> None:
    async with processes(tmp_path) as world, writing(world) as writers:
        await writers.more(100)
        victim = await any_follower(world)
        victim.kill()
        path = latest_file(victim)
        whole = path.read_bytes()
        damaged, where = bytearray(whole), len(whole) // 2
        damaged[where] ^= 0x10
        path.write_bytes(damaged)
        for _ in range(2):  # a restart must not change the damaged file
            await writers.more(20)
            victim.start()
            error = await wait_for_failure(world, victim)
            match = re.fullmatch(DAMAGED.format(file=path, node=victim.node_id), error)
            assert match is not None, error
            assert int(match[1]) == whole.rindex(b"\xf7PSJ", 0, where + 4)
            assert path.read_bytes() == damaged
        await world.rejoin(victim)
        await world.caught_up(victim)
        await world.until("the member knows all members", partial(knows_all_members, world, victim))
