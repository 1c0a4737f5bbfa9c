"""Tests rotation and locking of the data key, with which a member encrypts its log.

The ids in the test names refer to docs/internals/swarm-behaviour.md.
"""

import shutil
from pathlib import Path

import pytest

from core.errors import InvalidArgument
from core.ids import new_id
from raft import Timing
from raft.algorithm import events as ev
from raft.storage import state as storage
from raft.storage.errors import DamagedState, Locked
from raft.storage.frame import read_frames
from raft.storage.header import read_header
from raft.storage.keys import create_keys, load_keys
from raft.storage.snapshot import SnapshotWriter
from tests.support.file_operations import Died, counted
from tests.support.raft.disks import Platter, lose_power
from tests.support.raft.lone_member import LoneMember, load
from tests.support.raft.managers import SMALL, cluster, commit, wait_until_applied

CLUSTER, NODE = new_id(), new_id()
KEY, OTHER = bytes(range(32)), bytes(32)
TIMING = Timing(snapshot_entries=1000, keep_entries=4)


def sealing_keys(folder: Path) -> set[bytes]:
    """Return the ids of the keys with which the log's files are encrypted."""
    files = [*folder.glob("*.wal"), *folder.glob("snapshot*")]
    return {read_header(path, next(read_frames(path.read_bytes()))[1]).key_id for path in files}


def key_count(folder: Path, unlock_key: bytes = b"") -> int:
    return len(load_keys(folder, unlock_key)._keys)


def new_member(folder: Path, unlock_key: bytes = b"") -> LoneMember:
    storage.create(folder, CLUSTER, NODE, "10.0.0.1:2377", unlock_key=unlock_key).journal.close()
    return LoneMember(load(folder, CLUSTER, NODE, unlock_key), TIMING)


def commands(folder: Path, unlock_key: bytes = b"") -> list[bytes]:
    """Start a member on the folder, and return its applied commands."""
    member = LoneMember(load(folder, CLUSTER, NODE, unlock_key), TIMING)
    member.close()
    return [command.rstrip(b".") for command in member.notebook.commands]


def numbers(count: int) -> list[bytes]:
    return [b"%d" % number for number in range(1, count + 1)]


def test_RFT_08_rotation_leaves_no_file_with_the_old_key(tmp_path: Path) -> None:
    member = new_member(tmp_path)
    member.write(10)
    before = sealing_keys(tmp_path)
    member.rotate()
    assert member.snapshots == 1
    assert sealing_keys(tmp_path) == {member.state.keys.current.id}
    assert before.isdisjoint(sealing_keys(tmp_path))
    assert key_count(tmp_path) == 1
    member.write(5)
    member.close()
    assert commands(tmp_path) == numbers(15)


def test_RFT_08_idle_member_can_rotate_repeatedly(tmp_path: Path) -> None:
    member = new_member(tmp_path)
    seen = sealing_keys(tmp_path)
    for count in range(1, 4):
        member.rotate()
        assert sealing_keys(tmp_path) == {member.state.keys.current.id}
        assert member.state.keys.current.id not in seen
        seen |= sealing_keys(tmp_path)
        assert member.snapshots == count
    member.close()
    assert commands(tmp_path) == []


def test_RFT_08_member_with_an_empty_log_can_rotate(tmp_path: Path) -> None:
    state = storage.create(tmp_path, CLUSTER, NODE, None)
    state.keys.rotate()
    state.retire_keys()
    state.journal.close()
    assert key_count(tmp_path) == 1
    assert storage.load(tmp_path, CLUSTER, NODE).journal.entries[-1].idx == 1


def test_RFT_08_restarted_member_finishes_the_rotation(tmp_path: Path) -> None:
    member = new_member(tmp_path)
    member.write(10)
    member.state.keys.rotate()
    member.close()
    assert key_count(tmp_path) == 2
    again = LoneMember(load(tmp_path, CLUSTER, NODE), TIMING)
    assert again.notebook.commands[-1].startswith(b"10")
    again.turn_until(lambda: not again.state.keys.rotating)
    again.close()
    assert sealing_keys(tmp_path) == {again.state.keys.current.id}
    assert key_count(tmp_path) == 1
    assert commands(tmp_path) == numbers(10)


def test_RFT_08_snapshot_with_the_old_key_is_replaced(tmp_path: Path) -> None:
    """The snapshot is started before the rotation."""
    member = new_member(tmp_path)
    member.write(10)
    member.algorithm._core.freeze()
    member.rotate()
    member.close()
    assert member.snapshots == 2
    assert sealing_keys(tmp_path) == {member.state.keys.current.id}
    assert commands(tmp_path) == numbers(10)


def test_RFT_08_received_snapshot_with_a_deleted_key_is_refused(tmp_path: Path) -> None:
    member = new_member(tmp_path)
    member.write(3)
    old = member.state.keys.current
    member.rotate()
    path = tmp_path / "snapshot.arrived"
    SnapshotWriter(path, member.state.owner, old, member.state.open_snapshot().state).finish()
    responses: list[tuple[int, int]] = []
    member.algorithm.post(ev.SnapshotArrived(NODE, 99, path, lambda term, index: responses.append((term, index))))
    member.turn_until(lambda: bool(responses))
    assert responses[0][1] == 0
    assert not path.exists()
    member.close()
    assert commands(tmp_path) == numbers(3)


@pytest.mark.parametrize("crash", ["killed process", "power loss"])
@pytest.mark.parametrize("lock", [None, KEY], ids=["rotation", "lock"])
@pytest.mark.slow
def test_RFT_08_crash_during_a_rotation_loses_no_data(tmp_path: Path, crash: str, lock: bytes | None) -> None:
    """A power loss deletes all unsynced data and file names."""
    member = new_member(tmp_path / "0")
    member.write(3)
    member.rotate()
    member.write(6)
    member.close()
    load(tmp_path / "0", CLUSTER, NODE).journal.close()  # creates another segment
    steps = 0
    while True:
        steps += 1
        folder, record = tmp_path / f"{steps}", tmp_path / f"{steps}.record"
        shutil.copytree(tmp_path / "0", folder)
        member = LoneMember(load(folder, CLUSTER, NODE), TIMING)
        platter = Platter(record)
        platter.sync_all(folder)
        finished = False
        with counted(steps, platter) as operations:
            try:
                member.rotate(lock)
                finished = True
            except Died:
                pass
        member.state.journal.close()
        platter.close()
        if crash == "power loss":
            lose_power(folder, record)
        opened = [key for key in (b"", KEY) if opens(folder, key)]
        assert opened, f"neither the old nor the new key opens the log after {operations.done}"
        again = LoneMember(load(folder, CLUSTER, NODE, opened[0]), TIMING)
        assert again.notebook.commands == member.notebook.commands, f"commands differ after {operations.done}"
        again.turn_until(lambda again=again: not again.state.keys.rotating)  # type: ignore[misc]
        again.close()
        assert sealing_keys(folder) == {again.state.keys.current.id}
        if finished:
            assert opened == ([KEY] if lock else [b"", KEY])
            break
    assert steps > 20


def opens(folder: Path, key: bytes) -> bool:
    try:
        load_keys(folder, key)
    except Locked:
        return False
    return True


def test_CA_08_locked_log_opens_only_with_its_unlock_key(tmp_path: Path) -> None:
    member = new_member(tmp_path, KEY)
    member.write(3)
    member.close()
    before = {path: path.read_bytes() for path in tmp_path.iterdir()}
    with pytest.raises(Locked, match=r"is locked: .* needs the cluster's unlock key"):
        load(tmp_path, CLUSTER, NODE)
    with pytest.raises(Locked, match="is locked with another unlock key than the given one"):
        load(tmp_path, CLUSTER, NODE, OTHER)
    with pytest.raises(InvalidArgument, match="32 bytes, not 3"):
        load(tmp_path, CLUSTER, NODE, b"key")
    assert {path: path.read_bytes() for path in tmp_path.iterdir()} == before
    assert commands(tmp_path, KEY) == numbers(3)


def test_CA_08_new_unlock_key_comes_with_a_new_data_key(tmp_path: Path) -> None:
    member = new_member(tmp_path, KEY)
    member.write(3)
    old = member.state.keys.current.id
    member.rotate(OTHER)
    member.close()
    assert old not in sealing_keys(tmp_path)
    with pytest.raises(Locked):
        load(tmp_path, CLUSTER, NODE, KEY)
    assert commands(tmp_path, OTHER) == numbers(3)


def test_CA_08_running_member_can_be_locked_and_unlocked(tmp_path: Path) -> None:
    member = new_member(tmp_path)
    member.write(3)
    in_clear = (tmp_path / "data-key").read_bytes()
    member.rotate(KEY)
    assert member.state.keys.locked
    member.rotate()  # the key file stays locked
    assert not opens(tmp_path, b"")
    secrets = member.state.keys._secrets[0]
    assert secrets not in (tmp_path / "data-key").read_bytes()
    assert secrets not in in_clear
    member.rotate(b"")
    assert not member.state.keys.locked
    assert opens(tmp_path, b"")
    member.close()
    assert commands(tmp_path) == numbers(3)


def test_CA_08_damaged_key_file_is_distinguished_from_a_wrong_key(tmp_path: Path) -> None:
    create_keys(tmp_path, KEY)
    path = tmp_path / "data-key"
    whole = path.read_bytes()
    for at in range(len(whole)):
        path.write_bytes(whole[:at] + bytes([whole[at] ^ 4]) + whole[at + 1 :])
        with pytest.raises(DamagedState, match="the data keys are damaged"):
            load_keys(tmp_path, KEY)
        path.write_bytes(whole[:at])
        with pytest.raises(DamagedState, match="the data keys are damaged"):
            load_keys(tmp_path, KEY)


async def test_RFT_08_members_can_rotate_their_keys_under_load(tmp_path: Path) -> None:
    async with cluster(tmp_path, 3, SMALL) as group:
        for number in range(30):
            await commit(group, b"%d" % number)
            if number % 10 == 5:
                await group.managers[number // 10].raft.rotate_key(KEY)
        await wait_until_applied(group.managers, b"29")
        for manager in group.managers:
            assert not opens(manager.folder, b"")
            assert key_count(manager.folder, KEY) == 1
            with pytest.raises(InvalidArgument):
                await manager.raft.rotate_key(b"short")
