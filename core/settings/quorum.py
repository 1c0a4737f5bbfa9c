"""The label `pyswarm.quorum`, for services whose tasks replicate their data among themselves."""

from dataclasses import dataclass

from core.settings.label_families import Family, invalid, setting

LABEL = "pyswarm.quorum"
MAX_MEMBERS = 15
"""Each decision about a member reads all members."""


def _size(text: str) -> int:
    if text not in map(str, range(1, MAX_MEMBERS)):
        raise invalid("quorum", text, f"give the number of tasks that must work, from 1 to {MAX_MEMBERS - 1}")
    return int(text)


@dataclass(frozen=True, slots=True)
class Quorum:
    size: int = setting(LABEL, _size, "number", "The tasks replicate their data, and this many must stay healthy.")


FAMILY = Family("quorum", LABEL, Quorum)
