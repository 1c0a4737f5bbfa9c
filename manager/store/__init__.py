"""The cluster's state in memory: objects, indexes, transactions, events, log entries and snapshots."""

from manager.store.entry import decode_entry, encode_entry
from manager.store.events import Commit, Event, EventKind
from manager.store.kinds import KINDS, STORED, Kind
from manager.store.search import lookup
from manager.store.store import Store
from manager.store.tables import Slot, slot_of
from manager.store.transaction import PENDING, Change, Transaction
from manager.store.view import View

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
