"""Patches that disable pyswarm's corrections of the Raft library pysyncobj.

Tests use them to show that a scenario or the fuzz test fails without the correction. docs/internals/raft.md lists
the corrected defects with their ids.
"""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from typing import Any
from unittest import mock

from pysyncobj import SyncObjConf

from raft.algorithm import core, proposing
from raft.algorithm.core import Core
from raft.applier import AppliedRequests
from raft.consensus import RaftNode
from raft.guard import Action, Deliver, Guard
from raft.membership import Membership
from raft.messages import Append, AppendReply, Heartbeat, Install, Message, VoteReply
from raft.proposals import Proposals
from raft.storage import state
from raft.storage.journal import Journal
from raft.storage.snapshot import Snapshot

Patch = tuple[Any, str, Callable[..., Any]]
_guard, _send = Guard.__init__, Guard.send
_append, _append_reply, _from_leader = Guard._append, Guard._append_reply, Guard._from_leader
_journal_sync, _membership = Journal.sync, state._membership
_BOOTSTRAP = 2
"""The number of configurations in a new log: the empty configuration and the configuration with the first member."""


def _accept_reply_of_any_term(guard: Guard, sender: str, message: AppendReply, now: int) -> list[Action]:
    return _append_reply(guard, sender, replace(message, term=guard._view.term), now)


def _deliver_append_unchecked(guard: Guard, message: Append) -> list[Action]:
    guard._ack_limit = None
    verified = message.prev_index + len(message.entries)
    return [Deliver(replace(message, commit_index=min(message.commit_index, verified)))]


def _keep_commit_index_of_append(guard: Guard, message: Append) -> list[Action]:
    actions = _append(guard, message)
    return [
        Deliver(replace(action.message, commit_index=message.commit_index))
        if isinstance(action, Deliver) and isinstance(action.message, Append)
        else action
        for action in actions
    ]


def _deliver_heartbeat_unchecked(guard: Guard, message: Append | Heartbeat | Install, now: int) -> list[Action]:
    actions = _from_leader(guard, message, now)
    if isinstance(message, Heartbeat) and message.term >= guard._view.term:
        return [Deliver(message), *actions[1:]]
    return actions


def _install_any_snapshot(guard: Guard, message: Install) -> list[Action]:
    return [Deliver(message)]


def _drop_entries_after_snapshot(journal: Journal, snapshot: Snapshot, *_: object) -> None:
    if journal.entries[0].idx != snapshot.index - 1:
        journal.restart(list(state.ends(snapshot)))
        journal.sync()


def _do_nothing(*_: object) -> None:
    return None


def _count_every_vote(_: Guard, sender: str, message: VoteReply) -> list[Action]:
    return [Deliver(message)]


def _return_false(*_: object) -> bool:
    return False


def _ignore_earlier_terms(guard: Guard, message: Append | Heartbeat | Install, now: int) -> list[Action]:
    return [] if message.term < guard._view.term else _from_leader(guard, message, now)


def _resend_on_each_rejection(guard: Guard, sender: str, message: AppendReply, now: int) -> list[Action]:
    guard._resent_at.clear()
    return _append_reply(guard, sender, message, now)


async def _confirm_at_once(_: Proposals) -> None:
    return None


def _write_without_sync(journal: Journal) -> None:
    sync, journal._sync = journal._sync, _do_nothing
    try:
        _journal_sync(journal)
    finally:
        journal._sync = sync


def _ignore_sync_errors(journal: Journal) -> None:
    sync = journal._sync

    def sync_or_ignore(descriptor: int) -> None:
        with suppress(OSError):
            sync(descriptor)

    journal._sync = sync_or_ignore
    try:
        _journal_sync(journal)
    finally:
        journal._sync = sync


def _load_without_last_change(journal: Journal, snapshot: Snapshot | None) -> Membership:
    membership = _membership(journal, snapshot)
    if len(membership._history) > _BOOTSTRAP:
        membership._history.pop()
    return membership


def _disable_check_quorum(**settings: Any) -> SyncObjConf:
    return SyncObjConf(**settings | {"leaderFallbackTimeout": 1e9})


def _vote_after_restart(guard: Guard, *known: Any) -> None:
    _guard(guard, *known)
    guard._leader_seen_at = -(1 << 62)


def _keep_lease_after_hand_over(guard: Guard, receiver: str, message: Message, now: int) -> Message:
    sent = _send(guard, receiver, message, now)
    guard._handed_over_term = 0
    return sent


def _forget_request(_: AppliedRequests, request_id: bytes) -> None:
    return None


RULES: dict[str, tuple[Patch, ...]] = {
    "S1": ((Guard, "_append_reply", _accept_reply_of_any_term),),
    "S2": ((Guard, "_append", _deliver_append_unchecked),),
    "S3 heartbeat": ((Guard, "_from_leader", _deliver_heartbeat_unchecked),),
    "S3 append": ((Guard, "_append", _keep_commit_index_of_append),),
    "S4": ((Guard, "_install", _install_any_snapshot),),
    "S5": ((state, "_align", _drop_entries_after_snapshot),),
    "S6": ((proposing, "check_change", _do_nothing),),
    "S7": ((RaftNode, "_fail", _do_nothing),),
    "S8": ((Journal, "sync", _write_without_sync),),
    "S9": ((Core, "_raise_failure", _do_nothing),),
    "S10": ((state, "_membership", _load_without_last_change),),
    "S11": ((Guard, "_vote_reply", _count_every_vote),),
    "L1 PreVote": ((Guard, "pre_vote", _do_nothing),),
    "L1 no votes during leases": (
        (Guard, "leader_alive", _return_false),
        (Guard, "_refuses_pre_votes", _return_false),
    ),
    "L1 CheckQuorum": ((core, "SyncObjConf", _disable_check_quorum),),
    "L1 no votes after a restart": ((Guard, "__init__", _vote_after_restart),),
    "L1 hand-over ends the lease": ((Guard, "send", _keep_lease_after_hand_over),),
    "L2": ((Guard, "_from_leader", _ignore_earlier_terms),),
    "L3": ((Proposals, "restored", _do_nothing),),
    "L4": ((Journal, "sync", _ignore_sync_errors),),
    "L5": ((Guard, "_append_reply", _resend_on_each_rejection),),
}
"""Maps the id of each defect to the patches that disable the correction. With these patches, a scenario with the same
id fails."""
FUZZED_RULES: dict[str, tuple[Patch, ...]] = {
    "reads are confirmed by the leader": ((Proposals, "confirm_read", _confirm_at_once),),
    "each request is applied once": ((AppliedRequests, "index_of", _forget_request),),
}
"""The patches that disable other rules of the Raft package. With these patches, the fuzz test fails."""


@contextmanager
def without(patches: tuple[Patch, ...]) -> Iterator[None]:
    """Apply `patches` within the context."""
    with ExitStack() as applied:
        for target, name, replacement in patches:
            applied.enter_context(mock.patch.object(target, name, replacement))
        yield
