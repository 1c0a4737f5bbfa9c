"""Runs the leader's decisions about messages, with a receiver that sometimes fails, and checks what this receives."""

from collections import Counter
from collections.abc import Sequence
from functools import partial
from random import Random

from core.clock import SECOND
from core.model import Availability, NodeState, Notification, Notifier, NotifierSpec
from manager.finding import Finding
from manager.notifications.causes import problems_in
from manager.notifications.damping import Damping
from manager.notifications.notifiers import record_attempt, with_news
from manager.state.store import Transaction
from tests.support.cluster_sim.world import World

_ID = "notifier"
_DELAY = 15 * SECOND
"""The manual promises a message about a lost node after this time."""
_FAILURE_RATE = 0.3
_MAY_GET_WORSE = ("volume ", "stack ", "route ")
"""A problem of these subjects is reported again if it gets worse."""


class MessageRules:
    def __init__(self, world: World, rng: Random, outcomes: Counter[str]) -> None:
        self._world = world
        self._cluster = world.cluster
        self._rng = rng
        self._outcomes = outcomes
        self._open: set[str] = set()
        """The problems about which the receiver has a message, but no all-clear."""
        self._cluster.write(lambda tx: tx.create(Notifier(_ID, spec=NotifierSpec("team", url="json://receiver.test"))))
        self._begin_term()

    def check(self, findings: Sequence[Finding]) -> None:
        """Do one check of the leader, and deliver its messages."""
        if self._term is not self._world.networks:
            self._outcomes["new leader with open problems"] += bool(self._open)
            self._begin_term()
        now = self._cluster.now
        due = self._damping.observe(problems_in(self._cluster.store, findings, now), now)

        def enqueue(tx: Transaction) -> None:
            changed = with_news(tx, self._notifier, due, partial(self._damping.has_ended, now=now), now)
            if changed != self._notifier:
                tx.update(changed)

        self._cluster.write(enqueue)
        self._deliver()
        self._check_down_nodes()

    def check_only_open(self, problems: Sequence[Finding]) -> None:
        """Check that the receiver has a message about each subject of `problems`, and an all-clear for all others."""
        expected = {f"{item.subject.kind} {item.subject.name}" for item in problems}
        subjects = {title.partition(" (")[0] for title in self._open}
        assert subjects == expected, f"the receiver knows of {sorted(subjects)} instead of {sorted(expected)}"
        assert not self._notifier.queue

    @property
    def _notifier(self) -> Notifier:
        return self._cluster.store.get(Notifier, _ID)

    def _begin_term(self) -> None:
        self._term = self._world.networks  # each leader creates its own
        self._damping = Damping(self._cluster.now)
        self._seen_down: dict[str, int] = {}
        """Since when each check of this leader has found the node down."""

    def _deliver(self) -> None:
        while self._notifier.queue:
            sent, error = self._notifier, ""
            if not self._world.failures_ended and self._rng.random() < _FAILURE_RATE:
                error = "connection refused"
            else:
                self._receive(sent.queue[0])
            self._cluster.write(partial(record_attempt, sent=sent, error=error, now=self._cluster.now))
            if error:
                self._outcomes["failed delivery"] += 1
                return

    def _receive(self, message: Notification) -> None:
        titles = [message.title]
        if not message.title.startswith(("Problem: ", "Resolved: ")):  # a summary
            titles = message.body.splitlines()[1:]
        for title in titles:
            kind, _, subject = title.partition(": ")
            if kind == "Resolved":
                assert subject in self._open, f"an all-clear without a problem: {subject}"
                self._check_all_clear(subject)
                self._open.remove(subject)
            else:
                assert subject not in self._open or subject.startswith(_MAY_GET_WORSE), f"a repetition: {subject}"
                self._open.add(subject)
            self._outcomes[f"{kind}: {subject.split()[0]}"] += 1

    def _check_all_clear(self, subject: str) -> None:
        """Check that a node's all-clear has not been created while the node is down. A queued one may be outdated."""
        if self._notifier.error:
            return
        for node in self._cluster.store.nodes():
            assert subject != f"node {node.id}" or node.status.state is not NodeState.DOWN, f"{node.id} is still down"

    def _check_down_nodes(self) -> None:
        now, before = self._cluster.now, self._seen_down
        down = [node for node in self._cluster.store.nodes() if node.status.state is NodeState.DOWN]
        unplanned = [node.id for node in down if node.spec.availability is not Availability.DRAIN]
        self._seen_down = {node_id: before.get(node_id, now) for node_id in unplanned}
        for node_id, since in self._seen_down.items():
            if now - since >= _DELAY and not self._notifier.queue:
                assert f"node {node_id}" in self._open, f"the receiver has no message that {node_id} is down"
                self._outcomes["lost node reported"] += 1
