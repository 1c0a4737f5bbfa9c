"""Checks the cluster for problems, and delivers the notifiers' messages and heartbeats."""

import asyncio
import os
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from random import Random

from core.backoff import Backoff
from core.errors import NotFound
from core.model import Notification, Notifier, Role
from manager.diagnosis.cluster import merged
from manager.finding import Finding
from manager.notifications.causes import problems_in
from manager.notifications.damping import Damping
from manager.notifications.notifiers import drop_first, record_attempt, with_losses, with_news
from manager.notifications.retries import Outcome, Retries
from manager.server.manager import Manager
from manager.state.store import Transaction, View
from pyswarm.daemon.findings import findings_of, findings_of_team
from pyswarm.daemon.leader import WITHOUT_QUORUM, delivery

CHECK_SECONDS = 10.0
HEARTBEAT_SECONDS = 30.0
"""From the start of one request to the next. By default, Uptime Kuma alarms after a minute without one."""
_PAUSE_FACTOR = 20
"""In a large cluster, the pause between two checks is this multiple of their CPU time."""
_LONGEST_PAUSE = 60.0
_FIRST_RETRY = 5.0
_LONGEST_RETRY = 300.0


def unstored_hang(view: View, hang: str) -> str:
    """Return this node's report about a hung disk if it is the only manager, and the cluster has not stored it."""
    if not hang:
        return ""
    managers = [node for node in view.nodes() if node.role is Role.MANAGER]
    return hang if len(managers) == 1 and not managers[0].has_hung_disk else ""


def signed(view: View, message: Notification) -> Notification:
    """Return the message with its sender, because one receiver may serve several clusters."""
    cluster_id = view.cluster.id[:12] if view.cluster else ""
    sender = f"Sent by {os.uname().nodename}, in the cluster {cluster_id}"
    return replace(message, body=f"{message.body}\n\n{sender}")


class Notifications:
    """Runs only on the leader. Each notifier has a task of its own, so that a slow receiver delays no other.

    `disk_hang` returns this node's report about a hung disk, or an empty string.
    """

    def __init__(self, manager: Manager, disk_hang: Callable[[], str] = str) -> None:
        self._manager = manager
        self._disk_hang = disk_hang
        self._store = manager.store
        self._dampings: dict[str, Damping] = {}
        """By the name of a team that has receivers. The empty name stands for the whole cluster."""

    async def run(self) -> None:
        senders: dict[str, asyncio.Task[None]] = {}
        async with asyncio.TaskGroup() as group:
            while True:
                begin = time.thread_time()
                with suppress(*WITHOUT_QUORUM):
                    await self.check()
                senders = {key: task for key, task in senders.items() if not task.done()}
                for notifier in self._store.all(Notifier):
                    if notifier.id not in senders and _has_work(notifier):
                        senders[notifier.id] = group.create_task(self._serve(notifier.id))
                cpu_seconds = time.thread_time() - begin
                pause = min(_PAUSE_FACTOR * cpu_seconds, _LONGEST_PAUSE)
                await asyncio.sleep(max(CHECK_SECONDS, pause))

    async def check(self) -> None:
        """Queue the messages that are due."""
        teams = {notifier.spec.team for notifier in self._store.all(Notifier) if not notifier.spec.is_heartbeat}
        self._dampings = {team: self._dampings.get(team) or Damping(time.monotonic_ns()) for team in sorted(teams)}
        for team, damping in self._dampings.items():
            with suppress(NotFound):  # a service of the team was removed meanwhile; the next check lacks it
                await self._check_for(team, damping)

    async def _findings_for(self, team: str) -> list[Finding]:
        if team:
            return await findings_of_team(self._manager.control, self._store, team)
        of_objects, of_services = await findings_of(self._manager.control, {})
        return [*of_objects, *of_services]

    async def _check_for(self, team: str, damping: Damping) -> None:
        findings = merged(await self._findings_for(team))
        now, steady = self._manager.clock.now(), time.monotonic_ns()
        problems = problems_in(self._store, findings, now)
        due = damping.observe(problems, steady)

        def enqueue(notifier_id: str, tx: Transaction) -> None:
            notifier = tx.get(Notifier, notifier_id)
            if notifier is not None:
                changed = with_news(tx, notifier, due, partial(damping.has_ended, now=steady), now)
                if changed != notifier:
                    tx.update(changed)

        for notifier in self._store.all(Notifier):
            if notifier.spec.team == team and not notifier.spec.is_heartbeat and (due or notifier.alerts):
                await self._manager.replicator.update(partial(enqueue, notifier.id))

    async def _serve(self, notifier_id: str) -> None:
        """Deliver until the queue is empty, or the notifier is removed."""
        with suppress(*WITHOUT_QUORUM):  # the next check starts this task again
            while notifier := await self._with_work(notifier_id):
                if notifier.spec.is_heartbeat:
                    await self._beat(notifier)
                else:
                    await self._deliver_first(notifier)

    async def _beat(self, notifier: Notifier) -> None:
        loop = asyncio.get_running_loop()
        next_at = loop.time() + HEARTBEAT_SECONDS
        if not unstored_hang(self._store, self._disk_hang()):  # reads still work, but the cluster cannot act
            error = await delivery.beat(notifier.spec.url)
            await self._record(notifier, error)
        await asyncio.sleep(next_at - loop.time())

    async def _deliver_first(self, notifier: Notifier) -> None:
        """Try the first message until it has left the queue."""
        retries = Retries(Backoff(Random(), first=_FIRST_RETRY, limit=_LONGEST_RETRY))
        while not self._should_drop(notifier.id, retries):
            outcome = await self._attempt(notifier, retries)
            await self._record(notifier, outcome.error)
            if not outcome.error:
                return
            pause = retries.after_failure(outcome)
            while pause > 0 and not self._should_drop(notifier.id, retries):
                await asyncio.sleep(min(pause, CHECK_SECONDS))
                pause -= CHECK_SECONDS
            present = await self._with_work(notifier.id)
            if present is None or present.dropped != notifier.dropped:  # a full queue has displaced the message
                return
        await self._manager.replicator.update(partial(drop_first, sent=notifier))

    async def _attempt(self, notifier: Notifier, retries: Retries) -> Outcome:
        for form in retries.forms_of(notifier.queue[0]):
            message = signed(self._store, with_losses(form, notifier.dropped))
            outcome = await delivery.send(notifier.spec.url, message, retries.reached)
            if not outcome.has_reached_nobody:
                break
        return outcome

    def _should_drop(self, notifier_id: str, retries: Retries) -> bool:
        notifier = self._store.get(Notifier, notifier_id)
        return notifier is None or retries.should_drop(others_wait=len(notifier.queue) > 1)

    async def _record(self, notifier: Notifier, error: str) -> None:
        await self._manager.replicator.update(
            partial(record_attempt, sent=notifier, error=error, now=self._manager.clock.now())
        )

    async def _with_work(self, notifier_id: str) -> Notifier | None:
        """Return the notifier if it has something to send. A quorum confirms first that this manager still leads."""
        view, _ = await self._manager.control.read_state()
        notifier = view.get(Notifier, notifier_id)
        return notifier if notifier is not None and _has_work(notifier) else None


def _has_work(notifier: Notifier) -> bool:
    return bool(notifier.queue) or notifier.spec.is_heartbeat
