"""What the page of the audit trail reads and shows."""

from pyswarm.dashboard.views.pages import read_page, reads_for
from tests.support.data.dashboard_data import cluster
from tests.unit.dashboard.views import texts, view

NAMES = dict.fromkeys(("Manager", "User", "TokenID", "Address", "Action", "Object", "Stack", "Result"), "x")


def test_older_page_begins_with_the_next_line_and_missing_lines_are_reported():
    found, address = cluster([], [], []), "/audit?user=ana"
    (path,) = reads_for(read_page(address), found)
    entries = [{**NAMES, "Fields": [], "Time": f"2026-12-20T04:13:20.{number:09}Z"} for number in range(7, 108)]
    found.responses[path] = {
        "Entries": entries,
        "Unreachable": {"m2": "it is down"},
        "Damaged": {"m1": 2},
        "More": False,
    }
    *notes, table = view(found, address)["parts"]
    assert "The lines of the manager m2 are missing: it is down" in texts(notes)
    assert "Damaged lines of the manager m1 are left out (2 in all)." in texts(notes)
    assert table["rows"][-1]["key"].endswith(".000000008Z")
    (older,) = table["links"]
    assert reads_for(read_page(older["to"]), found) == ["/pyswarm/audit?user=ana&until=1797740000.000000007&tail=101"]
    found.failures[path] = "the disk has failed"
    assert "the disk has failed" in texts(view(found, address))
