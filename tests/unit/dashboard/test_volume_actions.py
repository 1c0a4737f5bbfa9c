"""The buttons that back up and restore a volume, and their commands."""

import pytest

from core.errors import FailedPrecondition, InvalidArgument, NotFound
from pyswarm.dashboard.actions import plan
from pyswarm.dashboard.cluster import Cluster
from tests.support.data.dashboard_data import JUST_NOW, LONG_AGO, MOVE, RUNS, shop
from tests.unit.dashboard.views import Json, rows, texts, view

SNAPSHOTS = [
    {"ID": "aaaaaaaa", "At": LONG_AGO, "Size": 1, "Current": False, "Foreign": True},
    {"ID": "bbbbbbbb", "At": JUST_NOW, "Size": 1, "Current": True},
]


def backed_up(**fields: Json) -> Cluster:
    return shop(**{"Snapshots": SNAPSHOTS, "Backup": {**RUNS, "Target": "nas"}, **fields})


def request(action: str, value: str = "") -> Json:
    """Return what a button of the older backup sends."""
    row = rows(view(backed_up(), "/volume/data"), "Backups")["aaaaaaaa"]
    return {**row["Actions"]["target"], "action": action, "value": value}


def test_restore_takes_the_backup_of_its_row_and_names_its_origin():
    shown = plan(backed_up(), request("restore")).show()
    assert (shown["command"], shown["risky"]) == ("pyswarm volume restore data --from aaaaaaaa", True)
    assert "2026-12-20 03:00:00 UTC (of another cluster or a removed volume)" in shown["effect"]


@pytest.mark.parametrize("name", ["", " data ", "--node-is-off", "a b"])
def test_copy_needs_a_new_name(name: str):
    with pytest.raises(InvalidArgument, match="give a name for the new volume"):
        plan(backed_up(), request("restore-as", name))


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"Generation": 2}, "in the meantime"),
        ({"ID": "another"}, "in the meantime"),
        ({"Snapshots": SNAPSHOTS[1:]}, "no longer lists this backup"),
        ({"NodeState": "down"}, "--from aaaaaaaa --node-is-off"),
    ],
)
def test_restore_is_refused_if_the_volume_has_changed(fields: Json, reason: str):
    with pytest.raises((FailedPrecondition, NotFound), match=reason):
        plan(backed_up(**fields), request("restore"))


def test_buttons_need_the_right_and_an_idle_volume():
    assert "Back up now" in texts(view(backed_up(), "/volume/data"))
    assert "buttons" not in str(view(backed_up(), "/volume/data", is_read_only=True))
    assert "buttons" not in str(view(backed_up(Transfer=MOVE), "/volume/data"))


def test_backup_warns_of_volumes_that_it_leaves_out():
    found = backed_up(Backup={**RUNS, "Target": "nas", "Apart": ["attic"]})
    assert "also use attic" in texts(plan(found, request("backup")).show())


def test_page_warns_of_a_volume_of_the_same_backup_that_was_not_restored():
    transfer = {"Kind": "restore", "Step": "done", "StartedAt": LONG_AGO, "PartnerSnapshots": {"attic": "cccccccc"}}
    found = backed_up(Transfer=transfer, RestoredAt=JUST_NOW)
    assert "attic was backed up together" in texts(view(found, "/volume/data"))
    found.volumes["id-attic"]["RestoredAt"] = JUST_NOW
    assert "attic" not in texts(view(found, "/volume/data"))
