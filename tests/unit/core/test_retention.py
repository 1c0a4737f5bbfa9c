"""Which snapshots stay, and which ones the managers list."""

from dataclasses import replace

import pytest

from core.clock import SECOND
from core.errors import InvalidArgument
from core.model import BackupSnapshot
from core.settings.retention import MAX_SNAPSHOTS, Retention, listed, without_future
from core.settings.volumes import parse_backup, parse_min_keep

HOUR = 3600 * SECOND
DAY = 24 * HOUR
MIDNIGHT = 20_000 * DAY
TAG = "own-1"


def series(count: int, every: int, start: int = MIDNIGHT, tag: str = TAG, **fields) -> list[BackupSnapshot]:
    times = range(start, start + count * every, every)
    return [BackupSnapshot(f"{at:x}", at, tag=tag, **fields) for at in times]


def left_after(backups: list[BackupSnapshot], keep: str, min_keep: str = "") -> list[BackupSnapshot]:
    """Return what stays if the retention is applied after each backup."""
    retention = Retention.of_volume(TAG, parse_backup(f"nas keep={keep}"), min_keep)
    stored = []
    for backup in backups:
        stored.append(backup)
        expired = retention.expired(stored, backup.at)
        stored = [item for item in stored if item not in expired]
    return stored


@pytest.mark.parametrize("keep", ["24h,7d,4w", "1"])
def test_manual_backup_stays_for_a_week(keep):
    earlier = series(30, DAY, MIDNIGHT - 30 * DAY)
    (manual,) = series(1, 1, is_manual=True)
    later = series(8, DAY, MIDNIGHT + SECOND)
    assert manual in left_after([*earlier, manual, *later[:7]], keep)
    assert manual not in left_after([*earlier, manual, *later], keep)


def test_manual_backups_never_displace_scheduled_ones():
    history = series(10, DAY)
    burst = series(50, SECOND, MIDNIGHT + 10 * DAY, is_manual=True)
    later = series(10, DAY, MIDNIGHT + 11 * DAY)
    assert left_after([*history, *burst, *later], "20")[:10] == history


def test_old_manual_backups_stay_if_keep_covers_them():
    manual = series(4, 30 * DAY, is_manual=True)
    (next_day,) = series(1, 1, manual[-1].at + DAY)  # after a long gap, the earlier ones stay for a day
    assert left_after([*manual, next_day], "4") == [*manual[1:], next_day]


def test_quick_backups_do_not_displace_the_minimum():
    history = series(10, DAY)
    burst = series(100, 10 * SECOND, history[-1].at + HOUR)
    assert left_after([*history, *burst], "1", "7d") == [*history[-7:], burst[-1]]
    assert left_after([*history, *burst], "1", "off") == burst[-1:]


def test_snapshots_with_other_tags_neither_expire_nor_count():
    own = series(2, DAY)
    others = series(3, DAY, MIDNIGHT + 2 * DAY, tag="staging-1")
    assert left_after([*own, *others], "1") == [own[-1], *others]


def test_list_has_earlier_days_and_manual_backups_after_many_others():
    history = series(30, DAY)
    manual = series(1, 1, history[-1].at + HOUR, is_manual=True)
    burst = series(500, SECOND, MIDNIGHT + 30 * DAY)
    others = series(500, SECOND, MIDNIGHT + 31 * DAY, tag="staging-1")
    shown = listed([*history, *manual, *burst, *others], "own")
    assert len(shown) == MAX_SNAPSHOTS
    assert {*history, *manual, burst[-1], others[-1]} <= set(shown)


@pytest.mark.parametrize("text", ["7", "3,7d", "0d", "week", "7d,7d"])
def test_minimum_needs_periods(text):
    with pytest.raises(InvalidArgument, match="such as 7d,4w, or off"):
        parse_min_keep(text)


@pytest.mark.parametrize("keep", ["7", "7h", "7 cron=30 2 * * *"])
def test_hourly_backups_of_a_partner_do_not_shorten_a_daily_history(keep):
    left = left_after(series(10 * 24, HOUR, partners=("wal",)), keep)
    assert len({item.at // DAY for item in left}) == 7
    assert len(left) == 7 + 6


def _hourly(keep: str) -> tuple[Retention, list[BackupSnapshot], int]:
    """Return the retention, what it has left of ten days with a manual backup, and the time after them."""
    retention = Retention.of_volume(TAG, parse_backup(f"nas every=1h keep={keep}"), "")
    end = MIDNIGHT + 10 * DAY
    stored = [*series(10 * 24, HOUR), *series(1, 1, end - SECOND, is_manual=True)]
    expired = set(retention.expired(stored, end))
    return retention, [item for item in stored if item not in expired], end


@pytest.mark.parametrize("keep", ["3", "24h,7d,4w"])
@pytest.mark.parametrize("error", [80 * DAY, -80 * DAY])
def test_backups_with_a_wrong_clock_delete_no_earlier_ones(keep, error):
    retention, stored, end = _hourly(keep)
    wrong = series(5, HOUR, end + error)
    found = sorted([*stored, *wrong], key=lambda item: item.at)
    assert set(retention.expired(found, wrong[-1].at)) <= set(wrong)


def test_backups_from_the_future_displace_no_new_ones_and_do_not_count_as_the_newest():
    retention, stored, end = _hourly("3")
    new, wrong = series(3, HOUR, end), series(3, HOUR, end + 80 * DAY)
    found = [*stored, *new, *wrong]
    assert not set(retention.expired(found, new[-1].at)) & {*new, *wrong}
    assert without_future(found, new[-1].at)[-1] == new[-1]


def test_backups_from_before_a_long_outage_expire_a_day_after_it_or_when_the_target_is_full():
    retention, stored, end = _hourly("3")
    later = series(25, HOUR, end + 80 * DAY)
    assert set(stored) <= set(retention.expired([*stored, *later], later[-1].at))
    assert set(stored) <= set(replace(retention, doubts_gaps=False).expired([*stored, *later[:3]], later[2].at))


def test_new_backup_stays_if_its_clock_is_a_little_behind():
    retention = Retention.of_volume(TAG, parse_backup("nas every=5m keep=2"), "")
    new = series(1, 1, MIDNIGHT - HOUR // 2)
    assert retention.expired([*new, *series(2, HOUR // 12)], new[0].at) == []
