"""`python -m tests.support.recordings.recorder` records what this version stores, in tests/recordings.

Run it on the commit of a release, as root and with restic. Never record a version again.
"""

import tempfile
import time
from collections.abc import Callable, Iterable
from pathlib import Path

from manager.state.store.kinds import KINDS
from tests.support.ports import free_port
from tests.support.recordings import scenario
from tests.support.recordings.nodes import MANAGER, PASSPHRASE, WORKER, RecordedNode, Shown
from tests.support.recordings.recording import BACKUP, TARGETS, Recording
from tests.support.recordings.targets import record_targets
from tests.support.servers.versions import PROJECT, version_in
from tests.support.waiting import wait_for

Step = Callable[[RecordedNode], None]
_SHOWN_KINDS = [*KINDS, "route"]


def record(recording: Recording, folder: Path) -> None:
    """Run the scenario on a manager and a worker with their files in `folder`, and save the recording."""
    port = free_port(2)
    manager = RecordedNode(MANAGER, f"127.71.0.1:{port}", folder / MANAGER)
    worker = RecordedNode(WORKER, f"127.71.0.2:{port}", folder / WORKER)
    try:
        manager.start()
        worker.start()
        manager.pyswarm("init", "--no-encrypt-networks", *_addresses(manager), f"--cert-expiry={scenario.LIFETIME}")
        _run(scenario.ON_ONE_NODE, manager)
        token = manager.get("/swarm")["JoinTokens"]["Worker"]
        worker.pyswarm("join", *_addresses(worker), "--token=-", manager.addr, stdin=token)
        _run(scenario.ON_TWO_NODES, manager)
        shown = wait_for("the cluster is at rest", lambda: _back_up_at_rest(manager, folder / BACKUP))
    finally:
        manager.stop()  # first, so that it does not store the end of the worker's session
        worker.stop()
    record_targets(folder / TARGETS, folder / "volume")
    files = {MANAGER: manager.state, WORKER: worker.state, BACKUP: folder / BACKUP, TARGETS: folder / TARGETS}
    recording.save(shown, files)


def _addresses(node: RecordedNode) -> tuple[str, ...]:
    return "--advertise-addr", node.addr, "--listen-addr", node.addr


def _run(steps: Iterable[Step], manager: RecordedNode) -> None:
    for step in steps:
        print(step.__name__, flush=True)
        step(manager)


def _back_up_at_rest(manager: RecordedNode, file: Path) -> Shown | None:
    """Write a backup, and return what the API shows. Return None if that has changed meanwhile."""
    before = manager.show(_SHOWN_KINDS)
    time.sleep(5)
    file.unlink(missing_ok=True)
    manager.pyswarm("backup", "--with-images", "--passphrase-file=-", str(file), stdin=PASSPHRASE)
    return before if manager.show(_SHOWN_KINDS) == before else None


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        record(Recording(version_in(PROJECT)), Path(temporary))
