from datetime import datetime
from itertools import islice, takewhile
from zoneinfo import ZoneInfo

import pytest

from core.clock import SECOND
from core.settings.cron import schedule_of

YEAR = range(1_767_225_600, 1_798_761_600, 900)
"""Each quarter of an hour in 2026, in seconds."""


@pytest.mark.parametrize("zone", ["Europe/Berlin", "America/Santiago", "Australia/Lord_Howe"])
def test_schedule_with_a_star_follows_the_clock_for_a_year(zone):
    schedule = schedule_of("*/15 0-2,23 * * ?", zone)
    wanted = [time * SECOND for time in YEAR if datetime.fromtimestamp(time, ZoneInfo(zone)).hour in (0, 1, 2, 23)]
    assert list(takewhile(lambda time: time <= wanted[-1], schedule.times_after(wanted[0]))) == wanted[1:]
    assert [schedule.next_after(time) for time in wanted[:-1]] == wanted[1:]


@pytest.mark.parametrize(
    ("after", "times"),
    [
        ("2026-03-29T01:00+01:00", ["2026-03-29T03:00+02:00", "2026-03-30T02:30+02:00"]),
        ("2026-10-25T01:00+02:00", ["2026-10-25T02:30+02:00", "2026-10-26T02:30+01:00"]),
        ("2026-10-25T02:10+01:00", ["2026-10-26T02:30+01:00", "2026-10-27T02:30+01:00"]),
    ],
)
@pytest.mark.parametrize("expression", ["30 2 * * *", "0 30 2 * * *"])
def test_fixed_time_occurs_once_when_the_clocks_change(expression, after, times):
    start, *wanted = (int(datetime.fromisoformat(text).timestamp()) * SECOND for text in (after, *times))
    assert list(islice(schedule_of(expression, "Europe/Berlin").times_after(start), 2)) == wanted
