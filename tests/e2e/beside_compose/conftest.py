"""Fixtures that give each test a new host, with Compose or with pyswarm."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e.beside_compose.sides import Compose, Pyswarm, Side
from tests.support.lab.cluster import new_hosts


@pytest.fixture
def compose(tmp_path: Path) -> Iterator[Compose]:
    with new_hosts(managers=1, workers=0) as cluster:
        yield Compose(cluster, tmp_path)


@pytest.fixture
def pyswarm(tmp_path: Path) -> Iterator[Pyswarm]:
    with new_hosts(managers=1, workers=0) as cluster:
        yield Pyswarm(cluster, tmp_path)


@pytest.fixture(
    params=[pytest.param("compose", marks=pytest.mark.programs("micromamba")), "pyswarm"], ids="on_{}".format
)
def side(request: pytest.FixtureRequest) -> Side:
    """Run the test on both sides. Its run under Compose shows that it demands no more than Compose gives."""
    return request.getfixturevalue(request.param)
