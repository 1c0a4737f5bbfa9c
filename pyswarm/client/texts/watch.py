"""Texts about the watch of a release, and about what it has seen. This module does no I/O."""

from core.model.requests import OUTCOME_TEXTS
from core.settings.releases import Revert, SmokeState
from core.units import format_duration
from core.words import pluralize
from pyswarm.client.texts.smoke_tests import tests_in
from pyswarm.common import api

_OUTCOMES = {outcome.name.lower(): text for outcome, text in OUTCOME_TEXTS.items()}


def live_note(release: api.Release) -> str:
    if release.get("WatchProlonged"):
        return "some requests have failed or are still open, so the watch waits for more. A server may still be loading"
    return f"the change is live. You may leave: {_watch_of(release)}"


def left_note(release: api.Release) -> str:
    """Return the last words of a command that does not wait for the watch."""
    result = f"`pyswarm stack releases {release['Stack']}` shows the result"
    return f"Release {release['Number']} is live: {_watch_of(release)}. {result}"


def _watch_of(release: api.Release) -> str:
    undo = "" if release["Revert"] == Revert.NEVER else ", and reverts it if it fails"
    return f"the cluster watches it for {format_duration(release['WatchTime'])}{undo}"


def worse_note(release: api.Release) -> str:
    """Return what follows `succeeded` for a release that was kept although paths became worse; else an empty text."""
    if not release.get("KeptWorse"):
        return ""
    return ", but paths were worse for a while" if release.get("Recovered") else ", but paths became worse"


def evidence_lines(release: api.Release) -> list[str]:
    """Return a summary, and then the worst paths. Return no line if no route was watched."""
    evidence = release.get("Evidence")
    if evidence is None:
        return []
    waited = _waits_of(evidence)
    if not evidence["Requests"]:
        is_tested = bool(tests_in(release, SmokeState.PASSED))
        return [("no requests" if is_tested else "no request has tested this release") + waited]
    seen = f"{evidence['Requests']} {pluralize(evidence['Requests'], 'request')}"
    if evidence["Paths"]:
        seen += f" on {evidence['Paths']} {pluralize(evidence['Paths'], 'path')}"
    return [f"{seen}, {evidence['WorsePaths'] or 'none'} worse{waited}", *map(_line_of, evidence["Worst"])]


def _waits_of(evidence: api.Evidence) -> str:
    held, failures = evidence.get("Held", 0), evidence.get("HoldFailures", 0)
    text = f"; {held} {pluralize(held, 'request')} waited during the restart" if held else ""
    if failures:
        text += f"; {failures} got 503, because the restart outlasted the route's `hold` or too many were waiting"
    return text


def evidence_text(release: api.Release) -> str:
    return "; ".join(evidence_lines(release))


def evidence_block(release: api.Release) -> str:
    """Return the evidence with a heading, and with one path on each further line."""
    return f"Watch of release {release['Number']}: " + "\n    ".join(evidence_lines(release))


def warning_about(release: api.Release, is_accepted: bool) -> str:
    """Return why a release was kept although requests have failed; empty if it has only added redirects."""
    outcomes = {item["Outcome"] for item in release["Evidence"]["Worst"]} - {"redirect"}
    if not outcomes:
        return ""
    if is_accepted:
        reason = "of --accept-errors"
    elif outcomes == {"client_error"}:
        reason = "it may have removed these pages on purpose"
    elif outcomes <= {"client_error", "denied"}:
        reason = "it may have put these pages behind a login on purpose"
    else:
        reason = "these failures were too few or too brief to prove it broken"
    return f"WARNING: release {release['Number']} is kept because {reason}. Check these paths"


def _line_of(item: api.WorsePath) -> str:
    now = f"{item['Failed']} of {item['Requests']} {_OUTCOMES.get(item['Outcome'], 'failed')}"
    before = f"{item['FailedBefore']} of {item['RequestsBefore']} before"
    host = item["Route"].partition("/")[0]
    return (
        f"{item['Path'] or 'unknown paths'}: {now}, {before if item['RequestsBefore'] else 'not seen before'} ({host})"
    )
