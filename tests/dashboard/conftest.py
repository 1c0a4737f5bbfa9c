from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.dashboard.dashboards import Dashboard, run_dashboard


@pytest.fixture
async def dashboard(tmp_path: Path) -> AsyncIterator[Dashboard]:
    async with run_dashboard(tmp_path) as dashboard:
        yield dashboard
