"""A daemon does not grow with use. The test plays a fifth of the year of `benchmarks.ageing`."""

import pytest

from benchmarks.ageing import play
from tests.support.servers.versions import PROJECT

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(3600)]
ALLOWED_GROWTH = {"anonymous_mb": 8, "threads": 3, "descriptors": 3, "configs": 0, "tasks": 10}
"""In the second half. The Raft log alone varies by about 5 MB between two snapshots."""


async def test_counts_level_off() -> None:
    found = await play(PROJECT, scale=0.2)
    growth = {name: found["end"][name] - found["middle"][name] for name in ALLOWED_GROWTH}
    assert [name for name, allowed in ALLOWED_GROWTH.items() if growth[name] > allowed] == [], found
    assert found["restarted"]["anonymous_mb"] < found["first_day"]["anonymous_mb"] + 20, found
