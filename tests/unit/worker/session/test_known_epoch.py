from pathlib import Path

import pytest

from core.epochs import Epoch
from core.errors import FailedPrecondition
from worker.session.known_epoch import KnownEpoch

RECOVERED = Epoch(5, "founder", ("192.0.2.1:2377",))


def test_node_of_a_cluster_without_a_recovery_writes_nothing(tmp_path: Path) -> None:
    KnownEpoch(tmp_path / "epoch.json").enter(0)
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("is_manager", [False, True])
def test_session_in_the_new_epoch_protects_a_worker_but_not_a_managers_old_log(tmp_path: Path, is_manager) -> None:
    KnownEpoch(tmp_path / "epoch.json").enter(RECOVERED.number)
    KnownEpoch(tmp_path / "epoch.json", lambda: is_manager).supersede(RECOVERED)
    assert KnownEpoch(tmp_path / "epoch.json").is_superseded == is_manager


def test_manager_stops_although_it_cannot_store_its_removal(tmp_path: Path) -> None:
    known = KnownEpoch(tmp_path / "missing" / "epoch.json", lambda: True)
    assert known.supersede(RECOVERED)
    assert "recovered at 192.0.2.1:2377" in known.removal


@pytest.mark.parametrize("text", ["", "[]", "{}", '{"epoch": "[1]", "is_superseded": true}'])
def test_damaged_file_is_refused(tmp_path: Path, text: str) -> None:
    (tmp_path / "epoch.json").write_text(text)
    with pytest.raises(FailedPrecondition, match=r"epoch\.json is damaged"):
        KnownEpoch(tmp_path / "epoch.json")
