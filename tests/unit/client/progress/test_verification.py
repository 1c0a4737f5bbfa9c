"""How findings change the progress of a command that waits."""

from typing import Any

import pytest

from pyswarm.cli.output.progress import PlainLines
from pyswarm.client.progress.report import VERIFY, Line, Report
from pyswarm.client.progress.verification import Verification, url_lines

CONVERGED = Report([Line(VERIFY, "Service web converged")], done=True)


def failures(number: int) -> dict[str, Any]:
    message = f"{number} task{'s' * (number > 1)} failed in the last {number}m5s: exit"
    return {"Kind": "failures", "Severity": "error", "Message": message, "Undecided": True, "Details": [f"| {message}"]}


def test_findings_are_read_every_two_seconds_and_once_more_at_the_end():
    times = []
    verification = Verification(lambda: times.append(now) or [])
    for now in range(10):
        verification.checked(CONVERGED if now >= 5 else Report(), now)
    assert times == [0, 2, 4, 5]


def test_service_converges_when_it_has_recovered():
    found = [failures(2)]
    verification = Verification(lambda: list(found), failure_timeout=300)
    assert verification.checked(CONVERGED, 0) == Report([Line(VERIFY, "Waiting to verify that the service works...")])
    found.clear()
    assert verification.checked(CONVERGED, 2) == CONVERGED


def test_wait_fails_if_tasks_keep_failing():
    verification = Verification(lambda: [failures(2)], failure_timeout=300)
    errors = [
        verification.checked(report, now).error for report, now in [(Report(), 0), (CONVERGED, 299), (Report(), 300)]
    ]
    assert errors == ["", "", "the service does not run as specified"]


def test_display_omits_the_warnings_of_a_usual_start_but_a_failure_names_them():
    slow = {"Kind": "starting", "Severity": "warning", "Message": "slow"}
    blocked = {"Kind": "dependency", "Severity": "error", "Message": "blocked"}
    verification = Verification(lambda: [blocked, slow])
    for now, texts in [(100, ["blocked"]), (128, ["blocked"]), (130, ["blocked", "slow"])]:
        verification.checked(Report(), now)
        assert [line.text for line in verification.shown(is_up=False)] == texts
        assert verification.causes == [blocked, slow]


def test_display_warns_of_a_dependency_only_if_there_is_something_to_do():
    waits = {"Kind": "dependency", "Severity": "warning", "Message": "waits"}
    fails = {"Kind": "dependency", "Severity": "warning", "Message": "db fails", "Remedy": "read its log"}
    verification = Verification(lambda: [waits, fails])
    for now in (0, 100):
        verification.checked(Report(), now)
        lines = verification.shown(is_up=False)
    assert [line.text.strip() for line in lines] == ["db fails", "read its log"]


def test_log_gets_a_crash_loop_only_once():
    verification, display, written = Verification(lambda: [failures(number)]), PlainLines(), ""
    for number in range(1, 20):
        verification.checked(Report(), 2 * number)
        written += display.text_of(verification.shown(is_up=False))
    assert [line.count("1 task failed") for line in written.splitlines()] == [1, 1]


def test_log_gets_the_current_count_when_a_failure_is_shown_again():
    verification = Verification(list)

    def logged(*counts):
        verification.findings = [
            {"Kind": "failures", "Severity": "error", "Message": f"{count} tasks failed"} for count in counts
        ]
        return [line.logged for line in verification.shown(is_up=False)]

    assert [logged(2), logged(3), logged(), logged(33)] == [["2 tasks failed"]] * 2 + [[], ["33 tasks failed"]]


def test_changed_detail_names_its_service_in_a_log():
    verification, display = Verification(list), PlainLines()
    for detail in ("no result", "the last check ended"):
        verification.findings = [{"Kind": "health", "Severity": "warning", "Message": "slow", "Details": [detail]}]
        written = display.text_of(verification.shown(is_up=False, prefix="shop_web: "))
    assert written == "warning: shop_web:     the last check ended\n"


def log_of(kind: str, severity: str, seconds: int) -> list[str]:
    """Return the log of a finding whose task writes one more line each second."""
    verification, display, written = Verification(lambda: [finding]), PlainLines(), ""
    for now in range(2, seconds):
        output = [f"| step {'x' * number}" for number in range(now)][-5:]
        finding = {"Kind": kind, "Severity": severity, "Message": f"after {now}s", "Details": output, "Remedy": "look"}
        verification.checked(Report(), now)
        written += display.text_of(verification.shown(is_up=False))
    return [" ".join(line.split()[1:]) for line in written.splitlines()]


def test_slow_start_is_explained_once_and_without_its_output():
    assert log_of("not-ready", "warning", 30) == []
    assert log_of("not-ready", "warning", 90) == ["after 32s", "look"]
    assert log_of("not-ready", "error", 90) == ["after 2s", "| step", "| step x", "look"]


@pytest.mark.parametrize(
    ("kind", "severity", "is_undecided", "label"),
    [
        ("placement", "warning", False, "waiting"),
        ("placement", "error", False, "warning"),
        ("not-listening", "warning", True, "waiting"),
        ("not-listening", "warning", False, "warning"),
        ("failures", "error", True, "warning"),
    ],
)
def test_finding_is_a_warning_unless_time_may_resolve_it(kind: str, severity: str, is_undecided: bool, label: str):
    finding = {"Kind": kind, "Severity": severity, "Message": "text", "Undecided": is_undecided}
    assert [line.label for line in Verification.of([finding]).shown(is_up=False)] == [label]


def test_log_gets_no_single_lines_of_growing_output():
    assert log_of("failures", "error", 30) == ["after 2s", "| step", "| step x", "look"]


def of_route(kind: str, severity: str, message: str, **fields: Any) -> dict[str, Any]:
    return {
        "Kind": kind,
        "Severity": severity,
        "Message": message,
        "Route": "a.test/",
        "URL": "https://a.test/",
    } | fields


def test_service_converges_only_when_its_route_answers():
    found = [of_route("router", "progress", "no router runs yet", Undecided=True)]
    verification = Verification(lambda: list(found), failure_timeout=300)
    assert verification.checked(CONVERGED, 0) == Report(
        [Line(VERIFY, "Waiting for https://a.test/: no router runs yet")]
    )
    assert verification.urls == []
    found[:] = [of_route("route", "note", "https://a.test/ leads to port 80 of 1 task")]
    assert verification.checked(CONVERGED, 0.5) == CONVERGED
    assert url_lines(verification.urls) == ["Available at https://a.test/"]


def test_error_of_a_route_ends_the_wait_at_once_unless_it_may_go_away():
    error = of_route("certificate", "error", "a.test has no address")
    assert Verification(lambda: [error]).checked(CONVERGED, 0).error
    verification = Verification(lambda: [error | {"Undecided": True}], failure_timeout=300)
    assert [bool(verification.checked(CONVERGED, now).error) for now in (0, 299, 300)] == [False, False, True]


def test_long_list_of_urls_is_cut():
    assert url_lines([f"https://{number}.test/" for number in range(12)])[10:] == ["and at 2 more: pyswarm route ls"]


def test_problem_of_a_volume_is_left_to_the_result_unless_a_task_waits():
    waiting = {"Kind": "volume", "Severity": "warning", "Message": "db.1 waits for its data"}
    backup = {**waiting, "Message": "the backup has failed", "Subject": {"Type": "volume", "Name": "data"}}
    alone = Verification.of([backup])
    assert (alone.shown(is_up=False), alone.remarks) == ([], [backup])
    assert len(Verification.of([backup, waiting]).shown(is_up=False)) == 2
