"""Decides whether a release that has passed its watch has left paths worse than they were."""

from collections.abc import Sequence

from core.model import Release
from core.model.requests import OUTCOME_TEXTS, Evidence, Regression, RequestOutcome
from core.settings.releases import State
from manager.rules.releases import changes_specs

REFUSALS = (RequestOutcome.CLIENT_ERROR, RequestOutcome.DENIED)
"""The outcomes with a 4xx status."""


def broken_paths(evidence: Evidence | None) -> list[Regression]:
    """Return the paths for which a kept release is not a plain success, and for which a strict one fails.

    Such a path has worked before, and now fails. A redirect is no failure. A 4xx status counts only if the
    path gives nothing else, because open tabs keep asking for the scripts and sessions of the old version.
    """
    return list(filter(_is_broken, evidence.worst)) if evidence else []


def _is_broken(path: Regression) -> bool:
    if path.outcome is RequestOutcome.REDIRECT or path.failed_before >= path.requests_before:
        return False
    return path.outcome not in REFUSALS or path.failed == path.requests


def describe_paths(paths: Sequence[Regression]) -> str:
    """Return the counts of the worst path. The text names no path, because it also goes to receivers."""
    worst = paths[0]
    now = f"{worst.failed} of {worst.requests} requests {OUTCOME_TEXTS[worst.outcome]}"
    before = f"{worst.failed_before} of {worst.requests_before} before"
    return f"paths became worse: on one, {now}, and {before}"


def kept_paths(release: Release) -> list[Regression]:
    """Return the broken paths with which the release has succeeded."""
    if release.state != State.SUCCEEDED or release.watch is None:
        return []
    return broken_paths(release.watch.evidence)


def unrepaired_release(releases: Sequence[Release]) -> Release | None:
    """Return the release whose broken paths visitors still get. `releases` are those of a stack, the newest first.

    A reverted release returns to the same version, and a restart keeps it, so neither repairs anything.
    """
    for release in releases:
        if release.watch is not None and kept_paths(release) and not release.watch.has_recovered:
            return release
        if release.state != State.REVERTED and changes_specs(release):
            break
    return None
