"""What the waiting volume commands show, and when they end."""

import pytest

from pyswarm.cli.output.progress import Bars, PlainLines
from pyswarm.cli.volume.progress import DrainProgress, backup_report, removal_report, transfer_report
from pyswarm.client.progress.report import MAX_IDLE_POLLS, WARNING, Line

MIB = 1 << 20


def volume(name: str = "data", node: str = "w1", **fields) -> dict:
    return {"Name": name, "NodeID": node, "Hostname": node, "Problems": [], "Removing": False, **fields}


def moving(step: str, name: str = "data", **fields) -> dict:
    transfer = {"ID": "t1", "Kind": "move", "Hostname": "w2", "Step": step, "Copied": 0, "Total": 0, **fields}
    return volume(name, "w2" if step == "done" else "w1", Transfer=transfer)


def test_log_of_a_move_has_each_step_and_each_tenth_once():
    states = [moving("copying", Copied=copied * MIB, Total=100 * MIB) for copied in (1, 5, 62, 68, 100)]
    states += map(moving, ("stopping", "stopping", "finishing", "done"))
    reports, display = [transfer_report(states[0], state) for state in states], PlainLines()
    assert "".join(display.text_of(report.lines) for report in reports).splitlines() == [
        "data: copying to w2",
        "copied: 0%",
        "copied: 60%",
        "copied: 100%",
        "data: stopping its tasks",
        "data: copying the last changes to w2",
        "data: complete",
    ]
    assert [report.done for report in reports] == [False] * 8 + [True]


def test_bar_of_a_move_fits_on_80_columns():
    state = moving("copying", Copied=1001 * MIB // 2, Total=1001 * MIB)
    shown = Bars(80).text_of(transfer_report(state, state).lines)
    assert f"copied: 500.5MiB/1001MiB [{'=' * 25}>" in shown


@pytest.mark.parametrize(
    ("now", "error"),
    [
        (moving("failed", Error="w2 is full"), "the move of data failed: w2 is full\nThe data of data on w1 is unch"),
        (moving("done", ID="t2"), "another change of data"),
        (moving("done", Installing=True, Error="w2 is down"), "the data of data is on w2, but not in place yet: w2 is"),
        (None, "data was removed"),
    ],
)
def test_move_fails_unless_its_own_transfer_is_done(now, error):
    report = transfer_report(moving("copying"), now)
    assert report.error.startswith(error)
    assert not report.done


def test_move_lasts_until_the_data_is_in_place():
    report = transfer_report(moving("copying"), moving("done", Installing=True, Error=""))
    assert (report.done, report.error) == (False, "")


def backed_up(**fields) -> dict:
    return volume(Backup={"Target": "nas", "Every": 1, "Running": False, **fields})


def test_backup_ignores_the_result_of_an_earlier_run():
    before = backed_up(FinishedAt="1", Error="no route", Running=True)
    report = backup_report(before, before)
    assert (report.done, report.error) == (False, "")
    assert backup_report(before, backed_up(FinishedAt="2", Running=True)).done
    assert "failed: wrong password" in backup_report(before, backed_up(FinishedAt="2", Error="wrong password")).error
    assert "cancelled" in backup_report(before, volume()).error


def test_removal_ends_when_the_data_is_deleted_or_cannot_be():
    assert not removal_report("data", volume(Removing=True)).done
    assert removal_report("data", None).done
    assert removal_report("data", volume(RemovalError="in use")).error == "cannot delete the data of data: in use"


def by_name(*volumes: dict) -> dict:
    return {item["Name"]: item for item in volumes}


def test_drain_reports_a_failed_move_after_the_other_moves_have_ended():
    progress, failed = DrainProgress([volume("a"), volume("b")]), moving("failed", "a", Error="w2 is full")
    assert progress.report(by_name(failed, moving("copying", "b"))).error == ""
    report = progress.report(by_name(failed, moving("done", "b")))
    assert report.error.startswith("the move of a failed: w2 is full")
    assert Line("b", "moved to w2") in report.lines


def test_drain_names_the_volume_of_each_share():
    states = by_name(moving("copying", "a", Copied=9, Total=9), moving("copying", "b", Copied=1, Total=9))
    log = PlainLines().text_of(DrainProgress([volume("a"), volume("b")]).report(states).lines)
    assert log.splitlines()[1::2] == ["a: copied: 100%", "b: copied: 10%"]


def test_drain_ignores_an_earlier_failure_and_fails_if_no_move_begins():
    earlier = {**moving("failed", Error="long ago"), "Problems": ["no node has room."]}
    progress = DrainProgress([earlier])
    errors = [progress.report(by_name(earlier)).error for _ in range(MAX_IDLE_POLLS)]
    assert not any(errors[:-1])
    assert errors[-1].startswith("data was not moved: no node has room.\nThe node stays drained")


def test_drain_gives_the_reason_of_a_new_refusal_instead_of_the_earlier_failure():
    earlier = {**moving("failed", Error="long ago"), "Problems": ["long ago"]}
    progress = DrainProgress([earlier], {"data": "w2 is paused"})
    *_, last = (progress.report(by_name(earlier)) for _ in range(MAX_IDLE_POLLS))
    assert last.error.startswith("data was not moved: w2 is paused")


def test_drain_fails_if_a_task_has_started_elsewhere_without_its_data():
    away = volume(node="w2", Left={"Hostname": "w1"}, Problems=["its data is on w1."])
    assert DrainProgress([volume()]).report(by_name(away)).error.startswith("data was not moved: its data is on w1.")


def test_log_has_each_of_several_problems_once():
    display, lines = PlainLines(), [Line(WARNING, "a waits"), Line(WARNING, "b waits")]
    assert [display.text_of(lines) for _ in range(2)] == ["warning: a waits\nwarning: b waits\n", ""]


def test_terminal_shows_a_long_problem_whole_and_erases_all_its_rows():
    display, problem = Bars(40), "x" * 100
    assert problem in display.text_of([Line("db", "pending"), Line(WARNING, problem)])
    assert display.text_of([Line("db", "running")]).startswith("\x1b[4A")
