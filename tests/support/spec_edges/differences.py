"""Checks pyswarm's outcomes against Swarm's, and against the manual's table of their differences."""

from collections.abc import Mapping

from tests.support.spec_edges.cases import ODD_TEXTS
from tests.support.spec_edges.outcomes import NO_RESPONSE, Outcome, Outcomes
from tests.support.swarm_differences import VALUES, Comparison, Row, check_rows, read_rows

_ODD_TEXT = "odd text"
_INSTEAD_OF_FAILURE = (Outcome.REFUSED, Outcome.WAITS)
"""What pyswarm may do without a row, if Swarm accepts a value and the task then fails."""


def disagreements(swarm: Outcomes, pyswarm: Outcomes, reasons: Mapping[tuple[str, str], str]) -> list[str]:
    """Return a line for each difference that the manual lacks, each of its rows that is not true, and each crash."""
    assert _cases(pyswarm) == _cases(swarm), "the cases have changed: record Swarm's outcomes again"
    rows = [_with_odd_texts(row) for row in read_rows(VALUES)]
    found = [Comparison(field, value, swarm[field][value], pyswarm[field][value]) for field, value in _cases(swarm)]
    found = [_completed(comparison, rows) for comparison in found]
    found = [item for item in found if not (item.swarm == Outcome.FAILS and item.pyswarm in _INSTEAD_OF_FAILURE)]
    crashes = [f"{case}: {reason}" for case, reason in reasons.items() if reason.startswith(("5", NO_RESPONSE))]
    return check_rows(rows, found) + crashes


def _cases(outcomes: Outcomes) -> list[tuple[str, str]]:
    return sorted((field, value) for field in outcomes for value in outcomes[field])


def _with_odd_texts(row: Row) -> Row:
    return row._replace(topics=[*row.topics, *ODD_TEXTS]) if _ODD_TEXT in row.topics else row


def _completed(found: Comparison, rows: list[Row]) -> Comparison:
    """If no task was tried, assume that it does what the manual says, or else what Swarm's does."""
    if found.pyswarm != Outcome.ACCEPTED:
        return found
    expected = next((row.pyswarm for row in rows if row.covers(found)), found.swarm)
    return found if expected == Outcome.REFUSED else found._replace(pyswarm=expected)
