"""What the leader's loop (manager.routing.certificates.issuing) needs from an authority."""

from dataclasses import dataclass, field
from typing import Protocol

from core.model import Certificate


@dataclass(frozen=True, slots=True)
class Issued:
    chain: bytes
    key: bytes = field(repr=False)
    renew_at: int
    directory: str = ""


class IssueError(Exception):
    """A failed attempt. The message says what to do, and the next attempt begins at `retry_at` (ns).

    `is_blocked` says that only the user can remove the cause. `counts` adds the attempt to `Certificate.failures`.
    Without it, a repeated message is not stored, and a new leader does not know its `retry_at`.
    """

    def __init__(self, message: str, retry_at: int, is_blocked: bool = False, counts: bool = True) -> None:
        super().__init__(message)
        self.message = message
        self.retry_at = retry_at
        self.is_blocked = is_blocked
        self.counts = counts


class Issuer(Protocol):
    concurrency: int
    """The maximum number of concurrent calls of `issue`."""

    async def issue(self, certificate: Certificate) -> Issued | None:
        """Return a new chain and key, or None after storing a later `renew_at`. Raise IssueError for a failure."""
