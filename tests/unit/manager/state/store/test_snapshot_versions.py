"""Tests the exchange of snapshots and logs between versions of pyswarm.

A version refuses snapshots and logs of clusters with a higher format (`core.formats`) than its own.
"""

import pytest

from core.errors import FailedPrecondition, InvalidArgument
from core.formats import FORMAT
from core.model import Cluster
from manager.state.store import Change, EventKind, Store, encode_entry


def snapshot(number: int) -> bytes:
    store = Store()
    store._tables.put(Cluster(id="c1", format=number))
    return b"".join(store.freeze()())


def test_snapshot_of_a_later_version_is_refused() -> None:
    store = Store()
    store.restore(1, iter([snapshot(FORMAT)]))
    assert store.cluster == Cluster(id="c1", format=FORMAT, meta=store.cluster.meta)
    with pytest.raises(InvalidArgument, match="a newer version of pyswarm wrote this state"):
        store.restore(1, iter([snapshot(FORMAT + 1)]))


def test_log_of_a_later_version_is_refused() -> None:
    store = Store()
    entry = encode_entry([Change(EventKind.CREATE, Cluster(id="c1", format=FORMAT + 1))], 0, store.spec)
    with pytest.raises(FailedPrecondition, match="a newer version of pyswarm wrote this log"):
        store.apply(1, b"", entry)
