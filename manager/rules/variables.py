"""Finds the stored variables that a stack has not deployed yet."""

from collections.abc import Iterator, Mapping

from core.model import Release
from core.settings.releases import State
from core.settings.stacks import digests_of
from manager.rules.releases import releases_of
from manager.state.store import View

_DEPLOYED = (State.WAITING, State.RUNNING, State.SUCCEEDED)


def undeployed_variables(view: View, stack: str, variables: Mapping[str, str]) -> list[str]:
    """Return the names that were set, changed or removed since the deployment; none if that is not known."""
    for age, inputs in enumerate(filter(None, (item.options.inputs for item in deployed_releases(view, stack)))):
        if inputs.variable_digests:
            differing = inputs.variable_digests.items() ^ digests_of(variables).items()
            return sorted({name for name, _ in differing})
        if not inputs.has_stored_variables:  # a later deployment without digests may have used all of them
            return [] if age else sorted(variables)
    return []


def deployed_releases(view: View, stack: str) -> Iterator[Release]:
    """Yield the releases that have led to the present specs, the newest first. Skip what a rollback has undone."""
    releases = releases_of(view, stack)
    previous = {release.number: release.previous for release in releases}
    highest = max(previous, default=0)
    for release in releases:
        if release.number > highest or release.state not in _DEPLOYED:
            continue
        yield release
        if release.is_rollback:
            highest = release.rollback_to or previous.get(release.undoes, 0)
