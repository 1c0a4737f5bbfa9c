"""Changes tables of the kernel's packet filter."""

import threading
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

from core.errors import FailedPrecondition
from core.linux.host_changes import HostChanges
from core.linux.nftables import Nftables
from core.logs import logger

log = logger("core.filter_tables")


class Table(NamedTuple):
    """A table that belongs to this program only."""

    name: str
    """The family and the name, like `inet pyswarm`."""
    sets: Mapping[str, str]
    """The declarations of sets, maps and connection timeouts, by name. Example: `map { type mark : verdict; }`."""
    hooks: Mapping[str, str]
    """The declarations of the chains that the kernel calls, by chain name."""
    chains: Mapping[str, Sequence[str]]
    """The rules of all chains, by chain name."""
    elements: Mapping[str, Mapping[str, str]]
    """The elements of each set and map, by name. The elements of a set have empty values."""


def replacement(table: Table) -> str:
    """Return the nft commands that delete the table if it exists, and create it again.

    A table of connection timeouts only loses its rules, because open connections would lose a deleted timeout. So a
    changed timeout needs a new name.
    """
    empty = table._replace(chains={}, elements={})
    has_timeouts = any(declaration.startswith("ct timeout") for declaration in table.sets.values())
    clear = "flush" if has_timeouts else "delete"
    lines = [f"add table {table.name}", f"{clear} table {table.name}", f"add table {table.name}"]
    for name, declaration in table.sets.items():
        kind, _, body = declaration.partition(" {")
        lines.append(f"add {kind} {table.name} {name} {{{body}")
    return "\n".join([*lines, *_changes(empty, table)])


def changes(old: Table, new: Table) -> str:
    """Return the nft commands that change `old` into `new`. The tables must have the same name and sets.

    A chain that is in both tables must have the same hook.
    """
    return "\n".join(_changes(old, new))


def _changes(old: Table, new: Table) -> Iterator[str]:
    table = new.name
    for chain in new.chains:
        if chain not in old.chains:
            hook = f" {{ {new.hooks[chain]} }}" if chain in new.hooks else ""
            yield f"add chain {table} {chain}{hook}"
    for name, elements in new.elements.items():
        yield from _element_changes(table, name, old.elements.get(name, {}), elements)
    for chain, body in new.chains.items():
        if old.chains.get(chain) != body:
            yield f"flush chain {table} {chain}"
            yield from (f"add rule {table} {chain} {rule}" for rule in body)
    for chain in old.chains.keys() - new.chains.keys():
        yield f"flush chain {table} {chain}"
        yield f"delete chain {table} {chain}"


def _element_changes(table: str, name: str, old: Mapping[str, str], new: Mapping[str, str]) -> Iterator[str]:
    """Yield the commands that change one set or map. An element with a new value is deleted and added again."""
    deleted = [key for key, value in old.items() if new.get(key) != value]
    if deleted:
        yield f"delete element {table} {name} {{ {', '.join(deleted)} }}"
    added = []
    for key, value in new.items():
        if old.get(key) != value:
            added.append(f"{key} : {value}" if value else key)
    if added:
        yield f"add element {table} {name} {{ {', '.join(added)} }}"


class FilterTables:
    """Tables that are always changed together. Several threads can use this object."""

    def __init__(self, nftables: Nftables) -> None:
        self._nftables = nftables
        self._lock = threading.Lock()
        self._applied: tuple[Table, ...] = ()
        """The last tables that the kernel has accepted; empty if they were removed."""
        self._is_current = False
        """Whether the kernel is known to have `_applied`."""
        self._listing = ""
        """The kernel's listing of all tables, made right after they were replaced. Empty if `apply` has changed them
        since."""

    def apply(self, wanted: Sequence[Table]) -> None:
        """Raises FailedPrecondition if the kernel refuses the change."""
        with self._lock:
            if self._is_current:
                # The kernel can refuse the change if another program has changed a table. Then replace all tables.
                with suppress(FailedPrecondition):
                    pairs = zip(self._applied, wanted, strict=True)
                    if commands := "\n".join(filter(None, (changes(old, new) for old, new in pairs))):
                        self._nftables.run(commands)
                        self._listing = ""
                    self._applied = tuple(wanted)
                    return
            self._replace(wanted)

    def check(self) -> None:
        """If another program may have changed the tables, make the next call of `apply` replace them."""
        with self._lock:
            if not self._listing or self._list() != self._listing:
                self._is_current = False

    def repair(self, found: HostChanges) -> bool:
        """Replace the tables if another program may have changed them. Return whether it certainly has.

        Raises FailedPrecondition and OSError if the kernel refuses.
        """
        with self._lock:
            names = {table.name for table in self._applied}
            # The kernel itself (0) removes the chains of removed links.
            senders = {change.sender for change in found.tables if change.table in names} - {0}
            if senders and senders != {self._nftables.sender}:
                self._replace(self._applied)
                return True
            if not names or not found.is_incomplete:
                return False
            expected, listing = self._listing, self._list()
            if not listing or listing != expected:
                self._replace(self._applied)
            return not listing or expected not in ("", listing)

    def remove(self, names: Iterable[str]) -> None:
        with self._lock:
            self._applied, self._is_current = (), False
            remove_tables(self._nftables, names)

    def _replace(self, wanted: Sequence[Table]) -> None:
        self._is_current = False
        self._nftables.run("\n".join(map(replacement, wanted)))
        self._applied, self._is_current = tuple(wanted), True
        self._listing = self._list()

    def _list(self) -> str:
        """Return the kernel's listing of the tables; empty if one of them does not exist."""
        try:
            return "\n".join(self._nftables.run(f"list table {table.name}") for table in self._applied)
        except FailedPrecondition:
            return ""


class OptionalTable:
    """A table that only saves CPU time. Without it, the host works in the same way."""

    def __init__(self, nftables: Nftables, name: str) -> None:
        self._tables = FilterTables(nftables)
        self._name = name
        self._problem = ""
        """The reason why the kernel refused the last change; empty if it did not."""

    def apply(self, wanted: Table) -> None:
        """Change the table to `wanted`. If the kernel refuses, remove the table."""
        before, self._problem = self._problem, ""
        try:
            self._tables.apply([wanted])
        except FailedPrecondition as error:
            self._problem = error.message
            if not before:
                log.info("the kernel refuses a table that saves CPU time", table=self._name, reason=error.message)
            self.remove()

    def check(self) -> None:
        """If another program may have changed the table, make the next call of `apply` replace it."""
        self._tables.check()

    def repair(self, found: HostChanges) -> bool:
        """Replace the table if another program may have changed it. Return whether it certainly has."""
        with suppress(FailedPrecondition):  # a link was removed; the next call of `apply` replaces the table
            return self._tables.repair(found)
        return False

    def remove(self) -> None:
        with suppress(FailedPrecondition):  # the kernel does not support the table
            self._tables.remove([self._name])


def remove_tables(nftables: Nftables, names: Iterable[str]) -> None:
    """Tables that do not exist are ignored."""
    nftables.run("\n".join(f"add table {name}\ndelete table {name}" for name in names))
