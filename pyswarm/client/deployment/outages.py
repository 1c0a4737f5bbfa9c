"""Gives the outages of a release as lines for the user. This module does no I/O."""

from collections.abc import Iterator

from pyswarm.common import api


def marked(text: str) -> str:
    """Return the announcement with `!` before each line."""
    return "\n".join(f"! {line}" for line in text.splitlines())


def early_removals(release: api.Release | None) -> Iterator[str]:
    """Yield a line for each service that the release cannot keep until the new version has proved itself."""
    for item in release["Services"] if release else ():
        if "Conflict" in item:
            yield f"! {item['Name']} is removed before the other services change, because {item['Conflict']}"
