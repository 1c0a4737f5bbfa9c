"""pyswarm's loader beside the real Docker Compose. See "Compose" in tests/README.md."""

from tests.compose.comparison import OUTCOMES


def pytest_terminal_summary(terminalreporter) -> None:
    for outcome, count in sorted(OUTCOMES.items()):
        terminalreporter.write_line(f"{count:6} {outcome}")
