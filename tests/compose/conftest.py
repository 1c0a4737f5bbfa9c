"""pyswarm's loader beside the real Docker Compose. See "Compose" in tests/README.md."""

import pytest

from tests.compose.comparison import OUTCOMES, PROGRAM


@pytest.fixture(autouse=True)
def _program() -> None:
    if not PROGRAM:
        pytest.fail("install docker-compose, or name the program in the variable PYSWARM_COMPOSE", pytrace=False)


def pytest_terminal_summary(terminalreporter) -> None:
    for outcome, count in sorted(OUTCOMES.items()):
        terminalreporter.write_line(f"{count:6} {outcome}")
