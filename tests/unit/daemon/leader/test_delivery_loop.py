"""The leader's loop for one notifier, in simulated time. The tests decide the outcome of each attempt."""

import asyncio
from collections.abc import Callable
from contextlib import suppress

import pytest

from core.clock import WallClock
from core.model import Node, Notification, Notifier, NotifierSpec, Role
from manager.notifications.notifiers import of_notifiers
from manager.notifications.retries import Outcome
from manager.state.store import View
from pyswarm.daemon.leader import delivery
from pyswarm.daemon.leader.notifications import Notifications
from tests.support.memory.one_manager import OneManager

FIRST = Notification("Problem: first", "long text")
SECOND = Notification("Problem: second", "short text")
UNCONFIRMED = Outcome("no response", may_have_arrived=True, reached=frozenset({"ana"}))


class Leader(OneManager):
    def __init__(self) -> None:
        super().__init__(WallClock())
        self.control = self
        self.disk_hang: Callable[[], str] = str
        self.respond: Callable[[Notification], Outcome] = lambda message: Outcome()
        self.received: list[Notification] = []
        self.skipped: list[frozenset[str]] = []

    async def read_state(self) -> tuple[View, None]:
        return self.store, None

    async def send(self, url: str, message: Notification, reached: frozenset[str] = frozenset()) -> Outcome:
        outcome = self.respond(message)
        if not outcome.has_reached_nobody:
            self.received.append(message)
            self.skipped.append(reached)
        return outcome

    async def serve(self, *queue: Notification, is_heartbeat: bool = False, seconds: float = 9000) -> None:
        notifier = Notifier("n", spec=NotifierSpec("team", is_heartbeat=is_heartbeat), queue=queue)
        await self.replicator.update(lambda tx: tx.create(notifier))
        with suppress(TimeoutError):
            await asyncio.wait_for(Notifications(self, self.disk_hang)._serve("n"), seconds)

    @property
    def titles(self) -> list[str]:
        return [message.title for message in self.received]


@pytest.fixture
async def leader(monkeypatch: pytest.MonkeyPatch) -> Leader:
    leader = Leader()
    monkeypatch.setattr(delivery, "send", leader.send)
    return leader


def now() -> float:
    return asyncio.get_running_loop().time()


@pytest.mark.parametrize(("word", "title"), [("long", FIRST.title), ("first", "The cluster has a problem")])
async def test_refused_message_is_replaced_and_blocks_no_other(leader: Leader, word: str, title: str) -> None:
    leader.respond = lambda message: Outcome("status 400" if word in message.title + message.body else "")
    await leader.serve(FIRST, SECOND, seconds=60)
    assert leader.titles == [title, SECOND.title]
    assert "has refused the text" in leader.received[0].body
    assert SECOND.body in leader.received[1].body


async def test_long_outage_loses_no_message_and_no_text(leader: Leader) -> None:
    end = now() + 7200
    leader.respond = lambda message: Outcome("status 503" if now() < end else "")
    await leader.serve(FIRST, SECOND)
    assert [message.body.splitlines()[0] for message in leader.received] == [FIRST.body, SECOND.body]
    assert list(of_notifiers(leader.store)) == []


async def test_unconfirmed_messages_have_few_repeats_and_their_loss_is_reported(leader: Leader) -> None:
    leader.respond = lambda message: UNCONFIRMED
    await leader.serve(FIRST, SECOND)
    assert leader.titles == 2 * [FIRST.title] + 4 * [SECOND.title]
    assert leader.skipped[:3] == [set(), {"ana"}, set()]
    assert leader.received[2].body.startswith("1 earlier message had to be dropped")
    assert "has given up 2 messages" in next(of_notifiers(leader.store)).message


async def test_new_message_ends_the_pause_before_a_repeat(leader: Leader) -> None:
    leader.respond = lambda message: UNCONFIRMED if message.title == FIRST.title else Outcome()
    serving = asyncio.create_task(leader.serve(FIRST, seconds=120))
    await asyncio.sleep(100)
    await leader.replicator.update(lambda tx: tx.change(tx.get(Notifier, "n"), queue=(FIRST, SECOND)))
    await serving
    assert leader.titles == [FIRST.title, FIRST.title, SECOND.title]
    assert list(of_notifiers(leader.store)) == []


async def test_slow_responses_do_not_delay_heartbeats(leader: Leader, monkeypatch: pytest.MonkeyPatch) -> None:
    async def beat(url: str) -> str:
        times.append(round(now() - start))
        await asyncio.sleep(7)
        return ""

    start = now()
    times: list[int] = []
    monkeypatch.setattr(delivery, "beat", beat)
    await leader.serve(is_heartbeat=True, seconds=100)
    assert times == [0, 30, 60, 90]


async def test_heartbeats_pause_while_the_disk_of_the_only_manager_hangs(leader: Leader, monkeypatch) -> None:
    async def beat(url: str) -> str:
        times.append(round(now() - start))
        return ""

    start = now()
    times: list[int] = []
    monkeypatch.setattr(delivery, "beat", beat)
    await leader.replicator.update(lambda tx: tx.create(Node("m1", role=Role.MANAGER)))
    leader.disk_hang = lambda: "it hangs" if 20 < now() - start < 80 else ""
    await leader.serve(is_heartbeat=True, seconds=100)
    assert times == [0, 90]
