"""An idle node runs only the timers that detect faults. Other work waits for an event: see `core.changes`."""

import asyncio
import sys
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from core.faults import keep_all_running
from pyswarm.daemon.access.logins import Sessions
from pyswarm.daemon.main import _run_gateway
from tests.support.servers.local_nodes import local_nodes

HEARTBEAT = "worker.session.session"
PERMITTED = {
    HEARTBEAT: "the node's heartbeats",
    "manager.dispatcher.liveness_monitor": "missing heartbeats, and stalls of the leader",
    "manager.dispatcher.leader_term": "changes of the Raft members, which cause no event",
    "manager.server.roles": "the same",
    "manager.server.cluster_clock": "steps of the clock",
    "pyswarm.daemon.node.renewal": "the same, for the node's certificate",
    "pyswarm.daemon.node.member": "an outage in which the managers may have moved",
    "worker.hangs": "an engine or a disk that hangs",
    "worker.session.standby": "missing standby sessions, at random times",
}
"""The modules that may have short periodic timers, and what for."""
WITHOUT_ENGINE = {"pyswarm.daemon.attachments.service", "worker.images.synced_layers", "worker.volumes.reconciler"}
"""These retry their calls, because the test's node has no engine."""
SHORT_SECONDS = 5
HEARTBEATS = 12


class CountingLoop(asyncio.SelectorEventLoop):
    """Counts the short timers that expire, by the module that has set them."""

    def __init__(self) -> None:
        super().__init__()
        self.expired = Counter[str]()

    def call_at(self, when: float, callback: Callable[..., object], *args: Any, context: Any = None) -> Any:
        if when > self.time() + SHORT_SECONDS:
            return super().call_at(when, callback, *args, context=context)
        frame = sys._getframe(1)
        while frame.f_back is not None and frame.f_globals["__name__"].startswith("asyncio."):
            frame = frame.f_back
        module = frame.f_globals["__name__"]

        def count() -> None:
            self.expired[module] += 1
            callback(*args)

        return super().call_at(when, count, context=context)


async def repeating_timers(loop: CountingLoop, folder: Path, monkeypatch: pytest.MonkeyPatch) -> set[str]:
    """Return the modules whose timers expire again and again on an idle server."""

    async def count_expired(heartbeats: int) -> Counter[str]:
        loop.expired.clear()
        while loop.expired[HEARTBEAT] < heartbeats:  # noqa: ASYNC110 - there is no event for this count
            await asyncio.sleep(0.5)
        return loop.expired.copy()

    async with local_nodes(folder, 1, monkeypatch) as (node,):
        parts = {
            "address": node.api.follow_address,
            "clone": node.api.stop_if_cloned,
            "gateway": lambda: _run_gateway(node.api, node.config),
            "logins": Sessions(node.api).watch,
        }
        running = asyncio.create_task(keep_all_running(parts))
        await node.init()
        changes = -1
        while changes != node.api.changes.count:  # a node that reports a problem is not idle
            changes = node.api.changes.count
            await count_expired(3)  # the work for the last change ends
            expired = await count_expired(HEARTBEATS)
        running.cancel()
    return {module for module, count in expired.items() if count > 1} - {__name__}


@pytest.mark.slow
def test_idle_server_runs_only_the_permitted_timers(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    # The addresses of this machine can change during the test.
    monkeypatch.setattr("worker.network.events._ROUTING_GROUPS", 0)
    loop = CountingLoop()
    with asyncio.Runner(loop_factory=lambda: loop) as runner:
        found = runner.run(repeating_timers(loop, tmp_path, monkeypatch))
    assert {HEARTBEAT, "manager.server.cluster_clock", "worker.hangs"} <= found
    assert found - PERMITTED.keys() - WITHOUT_ENGINE == set()
