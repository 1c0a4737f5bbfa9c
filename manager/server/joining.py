"""Joins this manager to the cluster's Raft group, and reports its changed address to the other managers."""

import asyncio
from collections.abc import Sequence

from core.errors import PyswarmError, Unavailable
from core.logs import logger
from raft import RaftNode

_ANNOUNCE_RETRY = 1.0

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
    """Report this manager's new address to the other managers. Retry until the Raft log contains the address."""
    own = next((member for member in raft.members() if member.node_id == raft.own.node_id), None)
    while own is not None and own.addr != raft.own.addr:
        others = [member.addr for member in raft.members() if member.node_id != own.node_id]
        try:
            await join(raft, [*others, *managers])
            return
        except PyswarmError as error:
            log.warning("cannot report this manager's new address to the other managers yet", reason=error.message)
            await asyncio.sleep(_ANNOUNCE_RETRY)
