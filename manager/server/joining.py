"""Joins this manager to the cluster's Raft group, and reports its changed address to the other managers."""

import asyncio
import random
from collections.abc import Sequence

from core.errors import PyswarmError, Unavailable
from core.logs import logger
from raft import RaftNode

_ANNOUNCE_RETRY = 1.0
_ANNOUNCE_TIMEOUT = 5.0
"""Seconds for one attempt. Without a limit, an attempt at an old address would delay the search for the new ones."""

log = logger("manager")


async def join(raft: RaftNode, managers: Sequence[str]) -> None:
    """Join the Raft group through the first of `managers` (host:port) that answers.

    Raises the errors of `RaftNode.join`, and Unavailable if no manager answers.
    """
    failure: PyswarmError = Unavailable("cannot join: no address of another manager is known")
    for manager in managers:
        if manager == raft.own.addr:
            continue
        try:
            await raft.join(manager)
            return
        except Unavailable as error:
            failure = error
    raise failure


async def announce(raft: RaftNode, managers: Sequence[str]) -> None:
    """Report this manager's new address to the other managers. Retry until the Raft log contains the address.

    The others may have moved too, to addresses among `managers` (host:port).
    """
    while _has_moved(raft):
        found = await raft.locate(managers)
        # A manager that is not in this member's log yet is not found, but can take the report.
        asked = list(found or set(managers) - {raft.own.addr})
        random.shuffle(asked)
        try:
            async with asyncio.timeout(_ANNOUNCE_TIMEOUT):
                await join(raft, asked)
            return
        except (PyswarmError, TimeoutError) as error:
            if not _has_moved(raft):  # the leader also records the address of a member that connects to it
                return
            reason = error.message if isinstance(error, PyswarmError) else "no leader answers"
            log.warning("cannot report this manager's new address to the other managers yet", reason=reason)
            await asyncio.sleep(_ANNOUNCE_RETRY)


def _has_moved(raft: RaftNode) -> bool:
    """Return whether the log has another address for this manager."""
    return any(member.node_id == raft.own.node_id and member.addr != raft.own.addr for member in raft.members())
