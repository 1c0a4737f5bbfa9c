"""The state folder: saving, damage, permissions and locking."""

import stat
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from core.errors import FailedPrecondition
from pyswarm.daemon.node.state import NODE_FILE, Membership, StateDir

MEMBERSHIP = Membership("eth0", "0.0.0.0:2377", ("192.0.2.1:2377", "192.0.2.2:2377"))


@pytest.fixture
def state(tmp_path: Path) -> Iterator[StateDir]:
    with closing(StateDir(tmp_path / "state")) as made:
        yield made


def test_new_folder_holds_no_membership(state: StateDir) -> None:
    assert state.load() is None


def test_saved_membership_survives_a_restart(tmp_path: Path) -> None:
    with closing(StateDir(tmp_path)) as state:
        state.save(MEMBERSHIP)
    with closing(StateDir(tmp_path)) as state:
        assert state.load() == MEMBERSHIP


def test_files_are_readable_by_their_owner_only(state: StateDir) -> None:
    state.save(MEMBERSHIP)
    assert stat.S_IMODE(state.path.stat().st_mode) == 0o700
    assert {stat.S_IMODE(entry.stat().st_mode) for entry in state.path.iterdir()} == {0o600}


def test_second_daemon_is_refused(state: StateDir) -> None:
    with pytest.raises(FailedPrecondition, match=r"another pyswarm daemon uses .*--state-dir"):
        StateDir(state.path)


@pytest.mark.parametrize("content", ["", "{", "[]", "7", '{"advertise": "eth0"}', '{"managers": null}', '{"x": 1}'])
def test_damaged_file_is_reported(state: StateDir, content: str) -> None:
    (state.path / NODE_FILE).write_text(content)
    with pytest.raises(FailedPrecondition, match=r"is damaged .*leave --force.*join again"):
        state.load()


def test_folder_of_a_newer_version_is_refused(state: StateDir) -> None:
    (state.path / "node.json").write_text('{"format": 2, "unknown": 1}')
    with pytest.raises(FailedPrecondition, match=r"a newer version of pyswarm wrote .*: install that version again"):
        state.load()


def test_wipe_deletes_all_state_except_the_lock(state: StateDir) -> None:
    state.save(MEMBERSHIP)
    state.raft.mkdir()
    (state.raft / "journal").write_bytes(b"entry")
    state.worker_database.write_bytes(b"tasks")
    state.wipe()
    assert [entry.name for entry in state.path.iterdir()] == ["lock"]
    assert state.load() is None


def test_wipe_keeps_files_that_are_not_part_of_the_state(state: StateDir) -> None:
    (state.path / "raft.before").mkdir()
    (state.path / "api.sock").touch()
    state.wipe()
    assert {entry.name for entry in state.path.iterdir()} == {"lock", "raft.before", "api.sock"}


def test_folder_with_files_of_other_programs_is_refused_and_not_changed(tmp_path: Path) -> None:
    (tmp_path / "hosts").touch()
    tmp_path.chmod(0o755)
    with pytest.raises(FailedPrecondition, match="choose an empty folder with --state-dir"):
        StateDir(tmp_path)
    assert tmp_path.stat().st_mode & 0o777 == 0o755
    assert [entry.name for entry in tmp_path.iterdir()] == ["hosts"]


def test_wipe_ignores_files_that_disappear_while_it_runs(state: StateDir, monkeypatch: pytest.MonkeyPatch) -> None:
    (state.path / "relay.sock").touch()
    listed = [*state.path.iterdir(), state.path / "gone"]
    monkeypatch.setattr(Path, "iterdir", lambda _: iter(listed))
    state.wipe()
    monkeypatch.undo()
    assert [entry.name for entry in state.path.iterdir()] == ["lock"]


def test_wipe_raft_keeps_the_membership(state: StateDir) -> None:
    state.save(MEMBERSHIP)
    state.wipe_raft()
    state.raft.mkdir()
    state.wipe_raft()
    assert not state.raft.exists()
    assert state.load() == MEMBERSHIP


def test_daemon_reports_a_state_folder_that_it_cannot_create(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    command = [sys.executable, "-m", "pyswarm", "daemon", "--state-dir", str(tmp_path / "file" / "state")]
    daemon = subprocess.run(command, capture_output=True, text=True)
    output = daemon.stdout + daemon.stderr
    assert daemon.returncode == 1
    assert f"the daemon must be able to write to {tmp_path / 'file' / 'state'}" in output
    assert "Traceback" not in output
