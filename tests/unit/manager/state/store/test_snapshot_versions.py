"""Tests the exchange of snapshots and logs between versions of pyswarm.

A version refuses snapshots and logs of clusters with a higher feature level (`core.levels`) than its own.
"""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from core.errors import FailedPrecondition, InvalidArgument
from core.formats import FORMAT
from core.model import Cluster
from manager.state.store import Change, EventKind, Store, encode_entry
from tests.support.servers.versions import RELEASES, Release, unpack

READ = """
import sys
try:
    from manager.state.store import Store
except ModuleNotFoundError:  # up to version 0.3.0
    from manager.store import Store
store = Store()
store.restore(1, iter([sys.stdin.buffer.read()]))
print(store.cluster.id)
"""


def snapshot(level: int) -> bytes:
    store = Store()
    store._tables.put(Cluster(id="c1", level=level))
    return b"".join(store.freeze()())


@pytest.mark.parametrize("release", RELEASES, ids=str)
def test_release_reads_snapshots_of_its_level_and_refuses_higher_levels(tmp_path: Path, release: Release) -> None:
    environment = {**os.environ, "PYTHONPATH": str(unpack(release, tmp_path))}

    def read(level: int) -> "subprocess.CompletedProcess[bytes]":
        command = [sys.executable, "-P", "-c", READ]
        return subprocess.run(command, cwd="/", env=environment, input=snapshot(level), capture_output=True)

    assert read(release.level).stdout == b"c1\n"
    higher_level = max(FORMAT, release.level + 1)  # the newest release can have the level of this version
    assert b"a newer version of pyswarm wrote it" in read(higher_level).stderr


def test_snapshot_of_a_later_version_is_refused() -> None:
    store = Store()
    store.restore(1, iter([snapshot(FORMAT)]))
    assert store.cluster == Cluster(id="c1", level=FORMAT, meta=store.cluster.meta)
    with pytest.raises(InvalidArgument, match="a newer version of pyswarm wrote it"):
        store.restore(1, iter([snapshot(FORMAT + 1)]))


def test_log_of_a_later_version_is_refused() -> None:
    store = Store()
    entry = encode_entry([Change(EventKind.CREATE, Cluster(id="c1", level=FORMAT + 1))], 0, store.spec)
    with pytest.raises(FailedPrecondition, match="a newer version of pyswarm wrote this log"):
        store.apply(1, b"", entry)
