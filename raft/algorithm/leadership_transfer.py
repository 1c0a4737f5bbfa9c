"""Transfers the leadership to another member. Runs in the Raft thread."""

from raft.algorithm.core import Core


class LeadershipTransfer:
    """After `timeout` ns, a transfer fails and this member continues to lead."""

    def __init__(self, core: Core, timeout: int) -> None:
        self._core = core
        self._timeout = timeout
        self._until = 0
        self._asked = False

    @property
    def under_way(self) -> bool:
        return self._until > 0

    def begin(self, now: int) -> None:
        self._until, self._asked = now + self._timeout, False

    def end(self) -> None:
        self._until = 0

    def turn(self, now: int) -> bool:
        """Ask a member with a complete log to take over. Return whether this call sent the request."""
        if not self._until:
            return False
        if now > self._until:
            self.end()
        elif not self._asked and self._core.transfer_leadership():
            self._asked = True
            return True
        return False
