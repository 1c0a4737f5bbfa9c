"""Settings for the acceptance tests, which run on the lab's hosts."""

from pathlib import Path

import pytest

_TIMEOUT = 1800
"""Seconds for a test with its fixtures. The first run builds images, which takes minutes."""


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    for item in items:
        if item.path.is_relative_to(Path(__file__).parent):
            item.add_marker(pytest.mark.lab)
            item.add_marker(pytest.mark.timeout(_TIMEOUT))
