"""Records the events of a run, and the rules that it breaks."""

from collections import Counter
from collections.abc import Callable
from typing import NamedTuple

from core.clock import SECOND

_MAX_EVENTS = 20
"""A story shows this many general events, and as many of the service concerned."""


class _Event(NamedTuple):
    number: int
    seconds: float
    text: str
    service: str


class Violation(NamedTuple):
    rule: str
    detail: str
    story: str

    def __str__(self) -> str:
        return f"{self.rule}: {self.detail}\n{self.story}"


class Story:
    def __init__(self, now: Callable[[], int]) -> None:
        self.events: list[_Event] = []
        self.violations: dict[str, Violation] = {}
        """The first violation of each rule. The run goes on, so that one bug does not hide another."""
        self.outcomes: Counter[str] = Counter()
        self._now = now
        self._began_at = now()

    def tell(self, text: str, service: str = "") -> None:
        """Record an event. With `service`, only the stories about that service show it."""
        seconds = (self._now() - self._began_at) / SECOND
        self.events.append(_Event(len(self.events), seconds, text, service))

    def fail(self, rule: str, detail: str, service: str = "") -> None:
        if rule not in self.violations:
            self.violations[rule] = Violation(rule, detail, self._about(service))

    def _about(self, service: str) -> str:
        general = [event for event in self.events if not event.service]
        own = [event for event in self.events if event.service and service in ("", event.service)]
        shown = sorted({*general[:2], *general[-_MAX_EVENTS:], *own[-_MAX_EVENTS:]})
        return "\n".join(f"{event.seconds:8.1f} s  {'  ' if event.service else ''}{event.text}" for event in shown)
