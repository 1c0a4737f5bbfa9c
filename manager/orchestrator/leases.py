"""Removes one-off jobs whose manager no longer renews their lease."""

from collections.abc import Sequence

from core.clock import SECOND
from core.model import Service
from core.one_offs import LEASE_SECONDS, ONE_OFF
from manager.store import Event, Transaction
from manager.worklist import Timers


class Leases:
    """Implements `manager.orchestrator.Controller`. Each write of a job renews its lease, and so does a new leader."""

    def __init__(self) -> None:
        self._ends: Timers[str] = Timers()

    def start(self, tx: Transaction, now: int) -> int | None:
        for service in tx.services():
            self._renew(service, now)
        return self._ends.next

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        for event in events:
            if isinstance(event.object, Service):
                self._renew(event.object, now)
        for service_id in self._ends.take_due(now):
            if tx.service(service_id) is not None:
                tx.delete(Service, service_id)
        return self._ends.next

    def _renew(self, service: Service, now: int) -> None:
        if ONE_OFF in service.spec.labels and service.spec.mode.is_job:
            self._ends.set(service.id, now + LEASE_SECONDS * SECOND)
        else:
            self._ends.clear(service.id)
