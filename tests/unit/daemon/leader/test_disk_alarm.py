"""The message about a hung disk that the cluster cannot store, in simulated time."""

import asyncio
from collections.abc import AsyncIterator

import pytest

from core.clock import WallClock
from core.model import Node, NodeDescription, Notification, Notifier, NotifierSpec, Role
from core.model.status import NodeReport, ReportCode
from manager.notifications.retries import Outcome
from pyswarm.daemon.leader import delivery
from pyswarm.daemon.leader.disk_alarm import DiskAlarm
from tests.support.memory.one_manager import OneManager

HANG = "the disk of / hangs"
RECEIVERS = (NotifierSpec("a", url="admins"), NotifierSpec("b", team="shop"), NotifierSpec("c", is_heartbeat=True))


class Leader(OneManager):
    def __init__(self) -> None:
        super().__init__(WallClock())
        self.hang = self.error = ""
        self.received: list[tuple[str, Notification]] = []

    async def send(self, url: str, message: Notification) -> Outcome:
        if not self.error:
            self.received.append((url, message))
        return Outcome(self.error)


@pytest.fixture
async def leader(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Leader]:
    leader = Leader()
    monkeypatch.setattr(delivery, "send", leader.send)
    for item in (Node("m1", role=Role.MANAGER), *(Notifier(spec.name, spec=spec) for spec in RECEIVERS)):
        await leader.replicator.update(lambda tx, item=item: tx.create(item))
    running = asyncio.create_task(DiskAlarm(leader.store, lambda: leader.hang).run())
    yield leader
    running.cancel()


async def test_admins_get_one_message_also_after_a_failed_delivery_and_one_all_clear(leader: Leader) -> None:
    leader.hang, leader.error = HANG, "status 503"
    await asyncio.sleep(60)
    leader.error = ""
    await asyncio.sleep(600)
    leader.hang = ""
    await asyncio.sleep(600)
    assert [(url, message.is_end) for url, message in leader.received] == [("admins", False), ("admins", True)]
    (_, problem), (_, all_clear) = leader.received
    assert HANG in problem.body
    assert problem.key == all_clear.key


async def test_hang_that_the_cluster_has_stored_is_left_to_the_usual_messages(leader: Leader) -> None:
    leader.hang = HANG
    await asyncio.sleep(9)
    description = NodeDescription(reports=(NodeReport(ReportCode.HUNG_DISK, HANG),))
    await leader.replicator.update(lambda tx: tx.change(tx.node("m1"), description=description))
    await asyncio.sleep(600)
    assert leader.received == []
