"""Finds the differences between two sides, and checks them against the rows of the manual's page."""

from typing import NamedTuple

from tests.e2e.beside_compose.events import Event
from tests.e2e.beside_compose.matrix.observations import Observations
from tests.support.manual import DOCS

PAGE = DOCS / "reference/compose-differences.md"
_HEADER = "| a service | events | what | Compose | pyswarm | why |"
_SERVICES = {
    "with data": ("named", "unnamed", "image-volume", "below-named", "written-modules", "folder", "folder-of-user"),
    "without data": ("migration", "web", "store", "layer", "cache", "on-failure", "no-policy", "no-restart"),
    "that mounts the engine's socket": ("socket",),
    "that writes outside its mounts": ("layer",),
    "with an unnamed volume for temporary files": ("cache",),
    "with an unnamed volume over files of its image": ("web", "written-modules"),
    "with a `USER` and a new `./data`": ("folder-of-user",),
    "that awaits a migration": ("web",),
    "that is a migration": ("migration",),
    "without `restart`": ("no-policy",),
    "with a port and `restart: on-failure`": ("on-failure",),
    'with `restart: "no"`': ("no-restart",),
}
"""The services of the matrix that each text in the page's first column stands for."""


class Comparison(NamedTuple):
    service: str
    event: str
    topic: str
    compose: str
    pyswarm: str

    def __str__(self) -> str:
        return f"{self.service}, {self.event}, {self.topic}: {self.compose} (Compose), {self.pyswarm} (pyswarm)"


class Row(NamedTuple):
    subject: str
    events: list[str]
    """Empty if the page says "all"."""
    topic: str
    compose: str
    pyswarm: str

    def covers(self, found: Comparison) -> bool:
        has_event = not self.events or found.event in self.events
        return has_event and found.service in _SERVICES[self.subject] and found.topic == self.topic


def disagreements(compose: Observations, pyswarm: Observations, page: str) -> list[str]:
    """Return a line for each difference that the page lacks, and for each of its statements that is not true."""
    comparisons = _compare(compose, pyswarm)
    rows = _read_rows(page)
    differences = [found for found in comparisons if found.compose != found.pyswarm]
    lines = [f"not listed: {found}" for found in differences if not any(row.covers(found) for row in rows)]
    for row in rows:
        lines += _errors_of(row, [found for found in comparisons if row.covers(found)])
    return lines


def _errors_of(row: Row, covered: list[Comparison]) -> list[str]:
    wrong = [found for found in covered if (found.compose, found.pyswarm) != (row.compose, row.pyswarm)]
    lines = [f"listed as {row.compose} and {row.pyswarm}: {found}" for found in wrong]
    observed_events = {found.event for found in covered}
    if not covered or not observed_events.issuperset(row.events):
        lines.append(f"not observed in each listed event: a service {row.subject}, {row.topic}")
    return lines


def _compare(compose: Observations, pyswarm: Observations) -> list[Comparison]:
    """Pair the facts that both sides have. If a program has started on one side only, the topic `program` differs."""
    return [
        Comparison(service, event, topic, value, pyswarm[event][service][topic])
        for event, services in pyswarm.items()
        for service in services
        for topic, value in compose[event][service].items()
        if topic in services[service]
    ]


def _read_rows(page: str) -> list[Row]:
    tables = [block.splitlines() for block in page.split("\n\n") if block.startswith(_HEADER)]
    return [_read_row(line) for table in tables for line in table[2:]]


def _read_row(line: str) -> Row:
    subject, events, topic, compose, pyswarm, reason = (cell.strip() for cell in line.split("|")[1:-1])
    assert subject in _SERVICES, f"add the services of this row to _SERVICES: {line}"
    assert compose != pyswarm, f"the row has no difference: {line}"
    assert reason, f"the row has no reason: {line}"
    names = [] if events == "all" else [Event(name).value for name in events.split(", ")]
    return Row(subject, names, topic, compose, pyswarm)
