"""Checks the progress of a service against the managers' findings, so that a broken service is not called converged.

This module does no I/O.
"""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from pyswarm.client.progress.report import VERIFY, WAITING, WARNING, Line, Report
from pyswarm.client.texts.findings import ADVISORIES, ERROR, NOTE, VOLUME, causes_in, lines_of
from pyswarm.common import api

FAILURE_TIMEOUT = 300.0
"""Seconds after which a command stops waiting for a service whose tasks keep failing."""
_PERIOD = 2.0
"""Seconds between two requests for the findings."""
_ROUTE_PERIOD = 0.4
"""The same while only routes are awaited."""
_MAX_URLS = 10
_START_KINDS, _QUIET_START = ("starting", "dependency", "not-ready"), 30.0
"""Warnings of these kinds are usual while a program starts, so a display omits them for this many seconds."""
_UNRELATED = ("rolled-back", "name", "host", "daemon")
"""The kinds of warnings that do not show whether the present tasks work."""
_Key = tuple[str, bool]
"""A line without its numbers, and whether the key stands for the output below this line."""


@dataclass
class Verification:
    """`read` returns the service's findings. The wait fails if tasks keep failing for `failure_timeout` seconds."""

    read: Callable[[], Sequence[api.Finding]]
    failure_timeout: float = float("inf")
    findings: Sequence[api.Finding] = field(default=(), init=False)
    _read_at: float = field(default=-_PERIOD, init=False)
    _first_seen: dict[str, float] = field(default_factory=dict, init=False)
    _had_ended: bool = field(default=False, init=False)
    _failing_since: float | None = field(default=None, init=False)
    _first_texts: dict[_Key, str] = field(default_factory=dict, init=False)

    @classmethod
    def of(cls, findings: Sequence[api.Finding]) -> Verification:
        """Return a verification that has read these findings."""
        verification = cls(lambda: findings)
        verification.findings = findings
        return verification

    @property
    def problems(self) -> list[api.Finding]:
        """The errors and warnings that keep the service from being called converged."""
        return [item for item in self.causes if item["Kind"] not in _UNRELATED]

    @property
    def causes(self) -> list[api.Finding]:
        """The findings to show if the change has failed."""
        return causes_in(self.findings)

    @property
    def remarks(self) -> list[api.Finding]:
        """The findings to show if the change has succeeded: problems, advisories, and notes about unused ports."""
        unused = [item for item in self.findings if (item["Kind"], item["Severity"]) == ("not-listening", NOTE)]
        advisories = [item for item in self.findings if item["Kind"] in ADVISORIES]
        return [*self.problems, *advisories, *unused]

    @property
    def awaited_route(self) -> str:
        """The reason why a route is not ready; empty if no route waits."""
        waiting = (item for item in self.findings if "Route" in item and item.get("Undecided"))
        return next((f"{item['URL']}: {item['Message']}" for item in waiting), "")

    @property
    def urls(self) -> list[str]:
        """The URLs of the routes that answer."""
        return [item["URL"] for item in self.findings if (item["Kind"], item["Severity"]) == ("route", NOTE)]

    @property
    def is_undecided(self) -> bool:
        return any(item.get("Undecided") for item in self.findings)

    def checked(self, report: Report, now: float) -> Report:
        """Return `report` as the findings allow it. `now` is in seconds of a monotonic clock.

        If the service has problems, the result does not have the line that calls the service converged.
        """
        self._refresh(report.done or bool(report.error), now)
        errors = [item for item in self.problems if item["Severity"] == ERROR]
        if not any(item["Kind"] == "failures" or (report.done and "Route" in item) for item in errors):
            self._failing_since = None
        elif self._failing_since is None:
            self._failing_since = now
        elif now - self._failing_since >= self.failure_timeout and not report.error:
            return _not_as_specified([line for line in report.lines if line.label != VERIFY])
        if not (report.done and (self.problems or self.awaited_route)):
            return report
        lines = [line for line in report.lines if line.label != VERIFY]
        if self.is_undecided:
            what = f"for {self.awaited_route}" if self.awaited_route else "to verify that the service works..."
            return Report([*lines, Line(VERIFY, f"Waiting {what}")])
        return _not_as_specified(lines) if errors else replace(report, lines=lines)

    def shown(self, is_up: bool, prefix: str = "") -> list[Line]:
        """Return the problems as lines for a progress display. `prefix` is put before each message.

        While all tasks run (`is_up`), only problems that delay the end of the wait are shown. Logs get a line
        again only if more than its numbers have changed, or if it was gone for a while.
        """
        lines: list[Line] = []
        before, self._first_texts = self._first_texts, {}
        if all("Subject" in item and item["Subject"]["Type"] == VOLUME for item in self.problems):
            return lines  # such as a failed backup: no task waits for it, and the result names it
        for finding in self.problems:
            age = self._read_at - self._first_seen.setdefault(finding["Kind"], self._read_at)
            if age < _QUIET_START and finding["Kind"] in _START_KINDS and finding["Severity"] != ERROR:
                continue
            if finding["Kind"] == "dependency" and finding["Severity"] != ERROR and "Remedy" not in finding:
                continue  # the service's line says for what it waits
            if is_up and not (finding.get("Undecided") and (self._had_ended or finding["Severity"] == ERROR)):
                continue
            lines += self._lines_of(finding, prefix, before)
        return lines

    def _lines_of(self, finding: api.Finding, prefix: str, before: Mapping[_Key, str]) -> Iterator[Line]:
        """Yield the lines of one problem. `before` has the texts that logs have got for the last display."""
        label = WAITING if _may_only_need_time(finding) else WARNING
        if label == WAITING and finding["Kind"] == "not-ready":
            finding = {**finding, "Details": []}  # the log of a server that starts; a failure shows it
        message, *rest = lines_of(finding)
        output_key = _without_numbers(message), True
        for position, text in enumerate([message if finding["Kind"] == VOLUME else prefix + message, *rest]):
            # Logs get only the lines that have changed, so a detail may appear without its message.
            logged = prefix + text if position else text
            if text.lstrip().startswith("|"):
                # Output grows and differs in each task, so logs get only the first.
                logged = before.get(output_key, logged)
                self._first_texts.setdefault(output_key, logged)
            else:
                key = _without_numbers(text), False
                logged = self._first_texts.setdefault(key, before.get(key, logged))
            is_output = 0 < position <= len(finding.get("Details", ()))
            yield Line(label, text, logged=logged, is_detail=position > 0, is_output=is_output)

    def _refresh(self, has_ended: bool, now: float) -> None:
        is_final = has_ended and not self.is_undecided
        period = _ROUTE_PERIOD if has_ended and self.awaited_route and not self.problems else _PERIOD
        if has_ended != self._had_ended or (not is_final and now - self._read_at >= period):
            self.findings, self._read_at = self.read(), now
        self._had_ended = has_ended


def _may_only_need_time(finding: api.Finding) -> bool:
    """Return whether a service that works can have this finding while it starts slowly."""
    if finding["Severity"] == ERROR:
        return False
    return finding["Kind"] in ("placement", "starting", "not-ready") or bool(finding.get("Undecided"))


def _without_numbers(text: str) -> str:
    return re.sub(r"\d[\dhms]*|s\b", "", text)


def _not_as_specified(lines: Sequence[Line]) -> Report:
    return Report(lines, error="the service does not run as specified", is_error_generic=True)


def url_lines(urls: Sequence[str]) -> list[str]:
    """Return the lines with which a command ends if routes answer."""
    more = [f"and at {len(urls) - _MAX_URLS} more: pyswarm route ls"] if len(urls) > _MAX_URLS else []
    return [*(f"Available at {url}" for url in urls[:_MAX_URLS]), *more]
