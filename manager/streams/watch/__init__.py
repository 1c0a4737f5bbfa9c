"""Streams the changes of stored objects to watchers, either new changes only or all since an earlier version."""

from manager.streams.watch.history import NEVER, Changes, History
from manager.streams.watch.selector import Selector
from manager.streams.watch.watches import StoreWithHistory, Watches

__all__ = ["NEVER", "Changes", "History", "Selector", "StoreWithHistory", "Watches"]
