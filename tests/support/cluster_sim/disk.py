"""A simulated node's disk: the engine's volumes and their copies. The data is a set of numbered rows."""

from dataclasses import dataclass, field
from itertools import count

from core.model import CopyKind, LocalVolume, VolumeCopy, VolumeHome
from worker.volumes import rules
from worker.volumes.rules import KEEP_TIME, Copy, Marker, Step


@dataclass
class Folder:
    """A volume of the engine."""

    marker: Marker = field(default_factory=Marker)
    rows: set[int] = field(default_factory=set)


class Disk:
    def __init__(self) -> None:
        self.volumes: dict[str, Folder] = {}
        self.copies: dict[tuple[str, str], tuple[Copy, frozenset[int]]] = {}
        """The keys are a volume's name and the copy's id."""
        self.completed_by: dict[str, str] = {}
        """For each volume, the ticket of the last move that has completed its copy here."""
        self.removed: dict[str, Marker] = {}
        """The volumes that a user has removed through pyswarm's socket."""
        self.deleted: set[int] = set()
        """The rows that users have deleted here."""
        self._serial = count()

    def has(self, name: str, marker: Marker) -> bool:
        return name in self.volumes and self.volumes[name].marker == marker

    def next_step(self, home: VolumeHome, being_filled: set[str]) -> Step:
        folder = self.volumes.get(home.name)
        complete = {copy.id for copy, _ in self.copies.values() if copy.name == home.name and copy.is_complete}
        return rules.next_step(home, folder.marker if folder else Marker(), folder is not None, complete - being_filled)

    def take(self, step: Step, home: VolumeHome, now: int) -> None:
        name = home.name
        if step not in (Step.ADOPT, Step.CREATE) and (old := self.volumes.pop(name, None)) and old.rows:
            expires_at = now + KEEP_TIME if home.was_moved else 0
            self.put(Copy(name, f"aside-{next(self._serial)}", at=now, expires_at=expires_at), old.rows)
        if step is Step.INSTALL:
            self.volumes[name] = Folder(rows=set(self.copies.pop((name, home.origin))[1]))
        if step is not Step.SET_ASIDE:
            self.volumes.setdefault(name, Folder()).marker = Marker.of(home)

    def put(self, copy: Copy, rows: set[int] | frozenset[int]) -> None:
        self.copies[copy.name, copy.id] = copy, frozenset(rows)

    def delete_volume(self, name: str) -> None:
        self.deleted |= self.volumes.pop(name, Folder()).rows

    def delete_copy(self, name: str, copy_id: str) -> None:
        if (name, copy_id) in self.copies:
            self.deleted |= self.copies.pop((name, copy_id))[1]

    def lasting_rows(self) -> set[int]:
        """Return the rows that stay on this disk until a user deletes them."""
        aside = (rows for copy, rows in self.copies.values() if copy.kind is CopyKind.SET_ASIDE and not copy.expires_at)
        return set().union(*aside, *(folder.rows for folder in self.volumes.values()))

    def listed_volumes(self) -> dict[str, LocalVolume]:
        return {name: LocalVolume(name, *folder.marker) for name, folder in self.volumes.items()}

    def listed_copies(self) -> tuple[VolumeCopy, ...]:
        return tuple(
            VolumeCopy(copy.name, copy.id, copy.kind, at=copy.at if copy.is_complete else 0, expires_at=copy.expires_at)
            for copy, _ in self.copies.values()
        )
