"""Checks what Docker Swarm and pyswarm have done against the tables of the manual's page on their differences."""

from fnmatch import fnmatchcase
from typing import NamedTuple

from tests.support.manual import DOCS

PAGE = DOCS / "reference/docker-differences.md"
EVENTS = "| event | what | Swarm | pyswarm | why |"
VALUES = "| field | value | Swarm | pyswarm | why |"


class Comparison(NamedTuple):
    subject: str
    """An event, or a field of a spec."""
    topic: str
    """What was observed after the event, or the field's value."""
    swarm: str
    pyswarm: str

    def __str__(self) -> str:
        return f"{self.subject} | {self.topic} | Swarm: {self.swarm} | pyswarm: {self.pyswarm}"


class Row(NamedTuple):
    """A row holds for each of its subjects with each of its topics. `*` in them stands for any text."""

    subjects: list[str]
    topics: list[str]
    swarm: str
    pyswarm: str

    def covers(self, found: Comparison) -> bool:
        return _matches(found.subject, self.subjects) and _matches(found.topic, self.topics)

    def describes(self, found: Comparison) -> bool:
        return self.covers(found) and (found.swarm, found.pyswarm) == (self.swarm, self.pyswarm)


def read_rows(header: str) -> list[Row]:
    tables = [block.splitlines() for block in PAGE.read_text().split("\n\n") if block.startswith(header)]
    return [_read_row(line) for table in tables for line in table[2:]]


def check_rows(rows: list[Row], comparisons: list[Comparison]) -> list[str]:
    """Return a line for each difference without a row, and for each row that is not true or was not observed."""
    differences = [found for found in comparisons if found.swarm != found.pyswarm]
    lines = [f"not listed: {found}" for found in differences if not any(row.covers(found) for row in rows)]
    for row in rows:
        covered = [found for found in comparisons if row.covers(found)]
        lines += [f"listed as {row.swarm} and {row.pyswarm}: {found}" for found in covered if not row.describes(found)]
        if not covered:
            lines.append(f"listed, but not observed: {row}")
    return lines


def _matches(text: str, patterns: list[str]) -> bool:
    return any(fnmatchcase(text, pattern) for pattern in patterns)


def _read_row(line: str) -> Row:
    subjects, topics, swarm, pyswarm, reason = (cell.strip().replace("`", "") for cell in line.split("|")[1:-1])
    assert swarm != pyswarm, f"the row has no difference: {line}"
    assert reason, f"the row has no reason: {line}"
    return Row(subjects.split("; "), topics.split("; "), swarm, pyswarm)
