"""Starts this version's daemons on the files of a recording."""

import json
import sqlite3
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from tests.support.ports import free_port
from tests.support.recordings.nodes import MANAGER, PASSPHRASE, WORKER, RecordedNode
from tests.support.recordings.recording import BACKUP, Recording
from tests.support.servers.versions import THIS_VERSION
from tests.support.waiting import wait_for


@contextmanager
def opened(recording: Recording, folder: Path) -> Iterator[RecordedNode]:
    """Run both nodes of the recording, and yield the manager once both have registered."""
    recording.unpack(folder / "files")
    port = free_port(2)
    nodes = [_on_port(name, folder, port) for name in (MANAGER, WORKER)]
    try:
        for node in nodes:
            node.launch()
        _wait_for_nodes(nodes[0])
        yield nodes[0]
    finally:
        for node in nodes:
            node.kill()


@contextmanager
def restored(recording: Recording, folder: Path) -> Iterator[RecordedNode]:
    """Restore the recording's backup, and yield the new cluster's only node."""
    recording.unpack(folder / "files")
    node = RecordedNode("restored", f"127.71.0.3:{free_port(2)}", folder / "restored")
    try:
        node.start()
        addresses = ("--advertise-addr", node.addr, "--listen-addr", node.addr)
        node.pyswarm("restore", *addresses, "--passphrase-file=-", str(folder / "files" / BACKUP), stdin=PASSPHRASE)
        _wait_for_nodes(node)
        yield node
    finally:
        node.kill()


def _on_port(name: str, folder: Path, port: int) -> RecordedNode:
    """Return the node with its recorded files, in which `port` replaces the recorded port. That one may be in use."""
    state = folder / "files" / name
    membership = (state / "node.json").read_text()
    host, _, recorded_port = json.loads(membership)["listen"].partition(":")
    old, new = f":{recorded_port}", f":{port}"
    (state / "node.json").write_text(membership.replace(old, new))
    with closing(sqlite3.connect(state / "worker.db")) as database, database:
        database.execute("UPDATE manager SET addr = replace(addr, ?, ?)", (old, new))
    node = RecordedNode(name, f"{host}:{port}", folder / name)
    state.rename(node.state)
    return node


def _wait_for_nodes(manager: RecordedNode) -> None:
    def states() -> set[tuple[str | None, str]]:
        nodes = manager.get("/nodes")
        return {(node.get("Description", {}).get("PyswarmVersion"), node["Status"]["State"]) for node in nodes}

    wait_for("the manager responds", lambda: manager.responds("/nodes"))
    wait_for("all nodes are ready with this version", lambda: states() == {(THIS_VERSION, "ready")})
