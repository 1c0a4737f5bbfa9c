"""Managers go from the last release to this version, and from this version to a later one."""

from pathlib import Path
from typing import Any

import pytest

from core.errors import PyswarmError
from pyswarm.client.errors import ApiError
from tests.support.servers.versions import PROJECT, Daemon, daemons, unpack_last_release
from tests.support.waiting import wait_for

pytestmark = pytest.mark.timeout(600)


@pytest.fixture
def later(tmp_path: Path) -> Path:
    """Return the source of a version that differs from this one only in its format."""
    folder = tmp_path / "later"
    folder.mkdir()
    (folder / "sitecustomize.py").write_text("import core.formats\ncore.formats.FORMAT += 1\n")
    return folder


def create(manager: Daemon, name: str) -> None:
    manager.client.post("/configs/create", {"Name": name, "Data": "eA=="})


def accepts(manager: Daemon, name: str) -> bool:
    try:
        create(manager, name)
    except PyswarmError:
        return False
    return True


def configs(manager: Daemon) -> list[Any] | None:
    try:
        return sorted(item["Spec"]["Name"] for item in manager.client.get("/configs"))
    except PyswarmError:
        return None


def restart(manager: Daemon, source: Path) -> None:
    manager.stop()
    manager.source = source
    manager.start()


def error_of(manager: Daemon) -> str:
    return manager.client.get("/info")["Swarm"].get("Error", "")


@pytest.mark.parametrize("step", ["from the last release", pytest.param("to a later one", marks=pytest.mark.release)])
def test_first_upgraded_manager_leads_and_changes_wait_for_the_second(tmp_path: Path, later: Path, step: str) -> None:
    old, new = (PROJECT, later) if step == "to a later one" else (unpack_last_release(tmp_path / "old"), PROJECT)
    with daemons(tmp_path, m1=old, m2=old, m3=old) as (m1, m2, m3):
        m1.init()
        m2.join(m1)
        m3.join(m1)
        create(m1, "before")

        restart(m2, new)
        wait_for("the upgraded manager leads", m2.leads)
        with pytest.raises(ApiError, match="changes wait until most managers run the new version") as refusal:
            create(m2, "refused")
        assert refusal.value.invites_retry
        assert not accepts(m1, "refused")
        status = m2.pyswarm("status", check=False)
        assert ("an earlier version of pyswarm runs on m1, m3" in status, "node upgrade" in status) == (True, True)

        restart(m2, old)  # nothing has been migrated, so the way back is open
        wait_for("the earlier version works again", lambda: accepts(m2, "between"))

        restart(m2, new)
        restart(m3, new)
        wait_for("changes go on", lambda: accepts(m3, "after"))
        wait_for("the old manager has stopped", lambda: "a newer version of pyswarm wrote" in error_of(m1))
        restart(m1, new)
        for manager in (m1, m2, m3):
            wait_for(f"{manager.name} has all", lambda m=manager: configs(m) == ["after", "before", "between"])


def test_state_and_backup_of_a_later_version_are_refused_and_stay_whole(tmp_path: Path, later: Path) -> None:
    backup = (str(tmp_path / "backup"), "--passphrase-file=-")
    with daemons(tmp_path, m1=later, spare=PROJECT) as (m1, spare):
        m1.init()
        create(m1, "kept")
        m1.pyswarm("backup", *backup, stdin="a long passphrase")
        assert "runs a later version of pyswarm" in spare.join(m1, check=False)
        addresses = ("--advertise-addr", spare.addr, "--listen-addr", spare.addr)
        refusal = spare.pyswarm("restore", *addresses, *backup, stdin="a long passphrase", check=False)
        assert "a newer version of pyswarm wrote this state" in refusal
        assert spare.client.get("/info")["Swarm"]["LocalNodeState"] == "inactive"

        m1.stop()
        before = log_files(m1)
        restart(m1, PROJECT)
        wait_for("the manager has stopped", lambda: "a newer version of pyswarm wrote" in error_of(m1))
        assert not accepts(m1, "refused")
        m1.stop()
        assert log_files(m1) == before

        restart(m1, later)
        wait_for("the later version has its state", lambda: configs(m1) == ["kept"])


def log_files(manager: Daemon) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in (manager.state / "raft").rglob("*") if path.is_file()}
