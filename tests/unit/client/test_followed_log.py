from pyswarm.client import followed_log
from pyswarm.client.followed_log import FollowedLog

START = 3600.0


def at(seconds: int) -> str:
    hours, rest = divmod(seconds, 3600)
    return f"1970-01-01T{hours:02}:{rest // 60:02}:{rest % 60:02}.000000000Z"


def shown(log: FollowedLog, task: str, *times: int) -> list[int]:
    return [time for time in times if log.is_new(task, at(time))]


def test_each_line_is_shown_once_even_if_lines_have_the_same_time():
    log = FollowedLog("5", has_tail=False, start=START)
    assert shown(log, "a", 10, 20, 20) == [10, 20, 20]
    assert log.resume() == {"tail": "all", "since": "5.000000"}
    assert shown(log, "a", 10, 20, 20, 20, 30) == [20, 30]
    assert shown(log, "b", 15) == [15]
    log.resume()
    assert shown(log, "a", 10, 20, 20, 20, 30, 40) == [40]


def test_lines_that_the_tail_has_left_out_stay_hidden():
    log = FollowedLog("", has_tail=True, start=START)
    shown(log, "a", 3000)
    assert log.resume()["since"] == "2999.000000"
    assert shown(log, "a", 2999, 3000, 3001) == [3001]
    assert shown(log, "b", 3599, 3600, 3601) == [3600, 3601]


def test_tail_also_holds_within_the_second_of_the_start():
    log = FollowedLog("", has_tail=True, start=START)
    left_out, first = (at(3600).replace(".0", fraction) for fraction in (".2", ".4"))
    assert log.is_new("a", first)
    log.resume()
    assert not log.is_new("a", left_out)


def test_warning_about_a_silent_node_does_not_hide_its_earlier_lines():
    log = FollowedLog("", has_tail=True, start=START)
    warning = 3700
    shown(log, "a", 3610, warning)
    log.resume()
    assert shown(log, "a", 3610, 3650, 3710) == [3650, 3710]


def test_lines_that_are_no_longer_remembered_are_not_repeated(monkeypatch):
    monkeypatch.setattr(followed_log, "_REMEMBERED", 3)
    log = FollowedLog("", has_tail=False, start=START)
    shown(log, "a", 1, 2, 2, 3, 4)
    log.resume()
    assert shown(log, "a", 1, 2, 2, 3, 4, 5) == [5]


def test_only_the_last_ten_minutes_of_a_long_session_are_fetched_again():
    log = FollowedLog("", has_tail=False, start=START)
    shown(log, "ended", 10)
    shown(log, "a", 20_000)
    assert log.resume()["since"] == "19400.000000"
