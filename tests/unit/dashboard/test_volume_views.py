"""What the pages show about volumes."""

import pytest

from pyswarm.dashboard.views.pages import read_page, reads_for
from tests.support.data.dashboard_data import (
    JUST_NOW,
    LONG_AGO,
    MOVE,
    NOW,
    RUNS,
    finding,
    shop,
    with_findings,
)
from tests.unit.dashboard.views import Json, problems, rows, view

DOWN = "volume data is on w1, which is down. Run `pyswarm volume forget data`, or wait"


@pytest.mark.parametrize("address", ["/service/db", "/stack/shop", "/node/w1", "/find?q=dat"])
def test_pages_list_only_their_own_volumes(address: str):
    assert rows(view(shop(), address), "Volumes") == {
        "data": {
            "Volume": {"text": "data", "to": "/volume/data"},
            "State": {"text": "in use", "tone": "good"},
            "Node": {"text": "w1", "to": "/node/id-w1"},
            "Size": "10 MiB",
            "Placement": "pin",
            "Used by": {"list": [{"text": "db", "to": "/service/db"}]},
        }
    }


@pytest.mark.parametrize(
    ("fields", "column", "expected"),
    [
        ({"Transfer": MOVE}, "State", {"text": "moving to w2: 62 %", "tone": "busy"}),
        ({"Transfer": {**MOVE, "Total": 0}}, "State", {"text": "moving to w2: copying", "tone": "busy"}),
        ({"Transfer": {**MOVE, "Step": "done"}}, "State", {"text": "in use", "tone": "good"}),
        ({"NodeID": "id-gone"}, "Node", {"text": "w1"}),
        ({"Size": 1010 << 20}, "Size", "1010 MiB"),
        ({"Backup": RUNS}, "Backup", {"text": "none yet", "tone": "busy"}),
        ({"Backup": {**RUNS, "Error": "no space"}}, "Backup", {"text": "failed", "tone": "bad"}),
        ({"Standby": {**RUNS, "DataAt": JUST_NOW}}, "Standby", {"text": "", "tone": "good", "at": NOW - 5}),
        (
            {"Standby": {**RUNS, "DataAt": JUST_NOW, "Overdue": True}},
            "Standby",
            {"text": "overdue, data from", "tone": "bad", "at": NOW - 5},
        ),
    ],
)
def test_list_shows_the_state_of_a_volume(fields: Json, column: str, expected: Json):
    assert rows(view(shop(**fields), "/volumes"), "Volumes")["data"][column] == expected


def test_page_shows_the_cron_schedule_of_backups_and_their_next_time():
    cron = {"Schedule": "30 2 * * *", "Timezone": "Europe/Berlin", "NextAt": "2027-07-01T00:30:00Z"}
    facts = str(view(shop(Backup={**RUNS, **cron, "Target": "nas"}), "/volume/data")["heading"]["facts"])
    assert "30 2 * * * (Europe/Berlin) to nas" in facts
    assert "2027-07-01 02:30:00 CEST" in facts


def test_task_on_a_node_that_is_down_does_not_count_as_running():
    found = shop("down", NodeState="down", Problems=[DOWN])
    with_findings(found, "/", finding("volume", "data", DOWN, Services=["db"]), finding("service", "db", "waits"))
    with_findings(found, "/service/db", *found.responses[reads_for(read_page("/"), found)[0]])
    home = view(found, "/")
    assert rows(home, "Services")["db"]["Running"] == {"text": "0/1", "tone": "bad"}
    assert rows(view(found, "/service/db"))["db.1"]["State"] == {"text": "node is down", "tone": "bad"}
    assert list(rows(view(found, "/volumes"), "Volumes")) == ["data", "attic"]
    assert problems(home)["data"]["spans"][1:] == [{"command": "pyswarm volume forget data"}, ", or wait"]
    assert list(problems(view(found, "/service/db"))) == ["data", ""]
    assert list(problems(view(found, "/volumes"))) == ["data"]
    assert list(problems(view(found, "/volume/data"))) == [""]
    assert problems(view(found, "/volume/attic")) == {}


def test_page_of_a_volume_shows_its_copies_and_the_newest_backup_first():
    snapshots = [
        {"ID": "a" * 64, "At": LONG_AGO, "Size": 1024, "Current": False},
        {"ID": "b" * 64, "At": JUST_NOW, "Size": 2048, "Current": True},
    ]
    copy = {"NodeID": "id-w2", "Hostname": "w2", "ID": "c1", "Kind": "set-aside", "ExpiresAt": "2026-12-21T04:13:15Z"}
    shown = view(shop(Snapshots=snapshots, Copies=[copy], Backup={**RUNS, "Target": "nas"}), "/volume/data")
    assert {"label": "Backups", "value": "every 1h to nas"} in shown["heading"]["facts"]
    assert list(rows(shown, "Used by")) == ["db"]
    assert rows(shown, "Copies")["w2"]["Kind"] == "earlier data, set aside; will be deleted in 24 h"
    newest, oldest = rows(shown, "Backups").values()
    assert (newest["Snapshot"], newest["Note"], bool(oldest["Note"])) == ("bbbbbbbb", "", True)
    assert "There is no volume none" in view(shop(), "/volume/none")["parts"][0]["text"]


@pytest.mark.parametrize("address", ["/volumes", "/node/w1"])
def test_folders_with_a_home_are_listed(address: str):
    shown = shop("down")
    shown.paths = {
        name: {"ID": name, "Path": name, "NodeID": host and f"id-{host}", "Hostname": host, "Services": ["db"]}
        for name, host in (("/srv/data", "w1"), ("/srv/html", ""))
    }
    assert rows(view(shown, address), "Folders") == {
        "/srv/data": {
            "Folder": "/srv/data",
            "State": {"text": "node down", "tone": "bad"},
            "Node": {"text": "w1", "to": "/node/id-w1"},
            "Used by": {"list": [{"text": "db", "to": "/service/db"}]},
        }
    }
    assert "Folders" not in str(view(shown, "/node/w2"))
