"""The order in which an agent tries the managers until it finds the leader."""

from collections.abc import Iterable, Sequence


class ManagerList:
    """The managers' addresses in the order in which the agent tries them.

    A failed manager moves to the end. The manager that a follower reports as the leader moves to the front. But a
    manager that has just failed does not move to the front, because followers detect a failure only after some time.
    """

    def __init__(self, addrs: Iterable[str]) -> None:
        self._addrs = list(dict.fromkeys(addrs))
        self._failed = ""
        self._lost: set[str] = set()
        """Managers that have failed, and have not led since."""

    @property
    def addrs(self) -> Sequence[str]:
        return tuple(self._addrs)

    def next(self) -> str:
        return self._addrs[0] if self._addrs else ""

    def failed(self, addr: str) -> None:
        """Record that the session with the manager at `addr` failed or could not be opened."""
        self._failed = addr
        self._lost.add(addr)
        self._to_end(addr)

    def not_leader(self, addr: str, leader: str) -> bool:
        """Record that the manager at `addr` is a follower. `leader` is the leader's address, or empty if unknown.

        Return whether to try `leader` at once.
        """
        self._to_end(addr)
        if leader in ("", addr, self._failed):
            return False
        if leader in self._addrs:
            self._addrs.remove(leader)
        self._addrs.insert(0, leader)
        return True

    def leads(self, addr: str) -> None:
        self._failed = ""
        self._lost.discard(addr)
        if addr in self._addrs:
            self._addrs.remove(addr)
        self._addrs.insert(0, addr)

    def replace(self, addrs: Sequence[str]) -> bool:
        """Replace the addresses, and return whether this changes the list. An empty list is ignored.

        The first address keeps its place. The others follow in the order of `addrs`, and then those that have failed.
        The leader lists the managers in the order in which they usually start elections.
        """
        first = self.next()
        new = sorted(dict.fromkeys(addrs), key=lambda addr: (addr != first, addr in self._lost))
        if not new or new == self._addrs:
            return False
        self._addrs = new
        self._lost.intersection_update(new)
        return True

    def _to_end(self, addr: str) -> None:
        if addr in self._addrs:
            self._addrs.remove(addr)
            self._addrs.append(addr)
