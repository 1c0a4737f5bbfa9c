"""Chooses between the readings of `docker stack` and of Compose, where they understand a line differently."""

from dataclasses import dataclass, field
from typing import NamedTuple

from pyswarm.client.compose.document import KeyWarning, Place, Table, text_of


class Difference(NamedTuple):
    """How `docker stack` and Compose each read a line. The texts omit values, which may be passwords."""

    docker: str
    compose: str


@dataclass(frozen=True)
class Readings:
    """The reading that the compose file called `file` asks for. Warnings are added to `warnings`."""

    file: str = ""
    like_docker: bool = False
    warnings: list[str] = field(default_factory=list)

    def choose[T](self, docker: T, compose: T, place: Place, key: str, difference: Difference) -> T:
        """Return one of the two values. Warn if they differ."""
        if docker != compose:
            self.warn(place, key, difference)
        return docker if self.like_docker else compose

    def warn(self, place: Place, key: str, difference: Difference) -> None:
        chosen, has = ("`docker stack`", "has") if self.like_docker else ("Compose", "has no")
        file = "the file" if place.file == self.file else "its compose file"  # several may share an env file
        both = f"`docker stack` {difference.docker}, but Compose {difference.compose}"
        reason = f'read as by {chosen}, because {file} {has} `version: "3..."`'
        self.warnings.append(KeyWarning(place, key, f"{both}; {reason}"))


def is_for_docker(document: Table) -> bool:
    """Return whether the file asks for the reading of `docker stack`."""
    return text_of(document.get("version")).partition(".")[0] == "3"
