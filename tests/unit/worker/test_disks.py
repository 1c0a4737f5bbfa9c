"""Limits of logs, the findings about disks, and what a node deletes when space is short."""

import asyncio
import os
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from core.linux.filesystems import Usage
from worker.disks.trend import LOGS, SAMPLE_SECONDS, Trend, described
from worker.disks.watch import DiskWatch
from worker.executor.docker.config import limited_log_config
from worker.executor.docker.images import cache_by_build
from worker.images import cleaning
from worker.images.local import LocalImage, Unused
from worker.volumes.engine import VolumesFolder

LOOP = asyncio.SelectorEventLoop
GB = 1 << 30
PLAIN = {"Type": "json-file", "Config": {}}
LIMITED = {"Type": "json-file", "Config": {"max-file": "5", "max-size": "200"}}


@pytest.mark.parametrize(
    ("own", "engine", "expected"),
    [
        ({}, PLAIN, LIMITED),
        (PLAIN, {"Type": "journald", "Config": {"tag": "x"}}, LIMITED),
        ({}, {"Type": "local", "Config": None}, {"Type": "local", "Config": {}}),
        ({}, {"Type": "json-file", "Config": {"max-size": "1g"}}, {"Type": "json-file", "Config": {"max-size": "1g"}}),
        ({"Config": {"max-size": "9"}}, PLAIN, {"Type": "json-file", "Config": {"max-size": "9"}}),
    ],
)
def test_limit_applies_unless_the_service_or_the_engine_says_otherwise(own, engine, expected):
    assert limited_log_config(own, engine, 1000) == expected


def test_report_begins_at_85_percent_and_does_not_come_and_go():
    trend = Trend()
    reported = [bool(trend.problem(used * GB, (100 - used) * GB, 0)) for used in (84, 85, 83, 81, 84)]
    assert reported == [False, True, True, False, False]


@pytest.mark.parametrize(
    ("steps", "text"), [([GB // 4] * 20, "will be full in about 43 h"), ([0] * 10 + [20 * GB] + [0] * 9, "")]
)
def test_steady_growth_is_a_trend_but_a_single_pull_is_not(steps, text):
    trend, used = Trend(), 30 * GB
    for number, step in enumerate(steps):
        used += step
        problem = trend.problem(used, 100 * GB - used, number * SAMPLE_SECONDS)
    assert problem.endswith(text) if text else not problem


def test_report_names_the_largest_users():
    text = described({f"{LOGS}web": 6 * GB, "volume data": GB, "volume small": 1}, 10 * GB)
    assert text.startswith(
        "The most is in the logs of web (6GiB), other files (3GiB), volume data (1GiB). Limit the logs"
    )


@pytest.mark.parametrize(("inodes", "free", "is_full"), [(12, 0, True), (12, 6, False), (0, 0, False)])
async def test_lack_of_inodes_is_reported_and_starts_the_clean_up(tmp_path, monkeypatch, inodes, free, is_full):
    for number in range(9):
        (tmp_path / f"volumes/cache/{number}").mkdir(parents=True)
    blocks = {"f_frsize": 4096, "f_blocks": 100, "f_bfree": 90, "f_bavail": 90}
    disk = SimpleNamespace(**blocks, f_files=inodes, f_ffree=free, f_favail=free)
    monkeypatch.setattr(os, "statvfs", lambda path: disk)
    backend = AsyncMock()
    backend.layers.folder.return_value = tmp_path / "layers"
    backend.volumes.folder.return_value = VolumesFolder(tmp_path / "volumes")
    backend.containers.log_folders.return_value = {}
    watch = DiskWatch(backend, tmp_path, {}, lambda task_id: None)
    await watch.check()
    assert cleaning.is_short(tmp_path) == bool(watch.reports) == is_full
    for report in watch.reports:
        assert "is 100 % full, with 0 inodes free. The most is in volume cache (10 inodes)" in report.message


def test_cache_that_a_users_build_has_made_or_used_is_not_pyswarms():
    def record(name, created, used):
        return {"ID": name, "CreatedAt": f"1970-01-01T00:00:{created}Z", "LastUsedAt": f"1970-01-01T00:00:{used}Z"}

    records = [
        record("own", 11, 12),
        record("reused", 11, 31),
        record("made by the user", 25, 31),
        record("used", 11, 25),
    ]
    assert cache_by_build(records, ["10_20", "30_40"]) == {"10_20": ["own"], "30_40": ["reused"]}


class Images:
    """Each image takes 5 % of the disk."""

    def __init__(self) -> None:
        self.present = ["needed", "oldest", "old", "new"]

    async def unused(self):
        return [Unused(number, name) for number, name in enumerate(self.present)]

    async def find(self, name):
        return LocalImage(name, 0, "amd64") if name in self.present else None

    async def delete(self, name):
        self.present.remove(name)


async def test_oldest_images_are_deleted_until_there_is_room_and_none_without_the_leader(monkeypatch):
    images, responses = Images(), [TimeoutError(), ["needed", "elsewhere"]]
    monkeypatch.setattr(cleaning, "space_of", lambda path: Usage(used := 59 + 5 * len(images.present), 100 - used))

    async def ask():
        if isinstance(response := responses.pop(0), Exception):
            raise response
        return response

    cleaner = cleaning.Cleaner(images, None, Path(), Path(), ask)
    with pytest.raises(TimeoutError):
        await cleaner.clean(Path())
    assert len(images.present) == 4
    await cleaner.clean(Path())
    assert images.present == ["needed", "new"]
