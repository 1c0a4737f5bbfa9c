"""The cluster's state in memory: objects, indexes, transactions, events, log entries and snapshots."""

from manager.state.store.entry import decode_entry, encode_entry
from manager.state.store.events import Commit, Event, EventKind
from manager.state.store.kinds import KINDS, STORED, Kind
from manager.state.store.search import lookup
from manager.state.store.store import Store
from manager.state.store.tables import Slot, slot_of
from manager.state.store.transaction import PENDING, Change, Transaction
from manager.state.store.view import View

__all__ = [
    "KINDS",
    "PENDING",
    "STORED",
    "Change",
    "Commit",
    "Event",
    "EventKind",
    "Kind",
    "Slot",
    "Store",
    "Transaction",
    "View",
    "decode_entry",
    "encode_entry",
    "lookup",
    "slot_of",
]
