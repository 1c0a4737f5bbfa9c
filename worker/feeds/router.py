"""Applies the leader's router state to this node's proxy, and reports the proxy's acks and traffic."""

import asyncio
import time
from collections import deque
from collections.abc import Awaitable, Callable
from dataclasses import replace

from core.codec import decode, encode
from core.model.requests import RouteSample
from core.model.router_messages import (
    RouteCertificate,
    RoutedService,
    RouterAck,
    RouterChange,
    RouterProxy,
    RouterSettings,
    RouterState,
    RouterTraffic,
    RouteTraffic,
)
from worker.feeds.follower import Outbox, Receivers

_Key = tuple[str, str, bool]
"""Service id, route key, and whether the servers are canaries."""
_MAX_UNSENT_SAMPLES = 400


class RouterCopy:
    """The node's copy of the leader's router state."""

    def __init__(self) -> None:
        self._version = 0
        self._settings = RouterSettings()
        self._services: dict[str, RoutedService] = {}
        self._certificates: dict[str, RouteCertificate] = {}

    def apply(self, change: RouterChange) -> None:
        if change.complete:
            self._settings, self._services, self._certificates = RouterSettings(), {}, {}
        for item_id in change.removed:
            self._services.pop(item_id, None)
            self._certificates.pop(item_id, None)
        self._version, self._settings = change.version, change.settings or self._settings
        self._services |= {service.id: service for service in change.services}
        self._certificates |= {certificate.id: certificate for certificate in change.certificates}

    def state(self) -> RouterState:
        services = tuple(self._services[key] for key in sorted(self._services))
        certificates = tuple(self._certificates[key] for key in sorted(self._certificates))
        return RouterState(self._version, self._settings, services, certificates)


class RouterFollower:
    """Applies one state at a time.

    `networks_applied` waits until the kernel has the network updates that have arrived so far.
    """

    def __init__(self, proxy: RouterProxy, networks_applied: Callable[[], Awaitable[None]]) -> None:
        self._proxy = proxy
        self._networks_applied = networks_applied
        self._copy = RouterCopy()
        self._newest = RouterState()
        self._wake = asyncio.Event()
        self._outbox: Outbox | None = None
        self._unsent: dict[_Key, RouteTraffic] = {}
        self._samples: deque[RouteSample] = deque(maxlen=_MAX_UNSENT_SAMPLES)
        self._outliers: tuple[str, ...] = ()
        self._refusing: dict[_Key, tuple[str, ...]] = {}

    def open(self, outbox: Outbox) -> Receivers:
        return {"router_change": lambda message: self._offer(decode(RouterChange, message), outbox)}

    def _offer(self, change: RouterChange, outbox: Outbox) -> None:
        """Apply the state after `change` next. Earlier states that still wait are skipped."""
        self._copy.apply(change)
        if change.more:
            return
        self._newest = self._copy.state()
        self._wake.set()
        services = {service.id for service in self._newest.services}
        self._refusing = {key: tasks for key, tasks in self._refusing.items() if key[0] in services}
        if outbox is not self._outbox:
            self._outbox = outbox
            # A new leader does not know which servers refuse connections.
            again = tuple(RouteTraffic(*key, refusing=tasks) for key, tasks in self._refusing.items())
            self._on_traffic(RouterTraffic(again))

    async def run(self) -> None:
        """Run the proxy, and apply the offered states until cancelled."""
        if self._outbox is not None:
            self._wake.set()  # an earlier call may have failed before it applied the state
        async with asyncio.TaskGroup() as group:
            group.create_task(self._proxy.run(self._on_ack, self._on_traffic))
            while True:
                await self._wake.wait()
                self._wake.clear()
                state = self._newest
                await self._networks_applied()  # else the packets to new servers would be lost
                await self._proxy.apply(state)

    def _on_ack(self, ack: RouterAck) -> None:
        if self._outbox is not None:
            self._outbox.put("router_ack", ack)

    def _on_traffic(self, traffic: RouterTraffic) -> None:
        """Add the report to those that were not sent yet, for example because the cluster has no leader."""
        for report in traffic.routes:
            key = report.service_id, report.route_key, report.is_canary
            self._unsent[key] = _added(self._unsent[key], report) if key in self._unsent else report
            self._refusing.pop(key, None)
            if report.refusing:
                self._refusing[key] = report.refusing
        self._samples.extend(traffic.samples)
        self._outliers = traffic.outliers
        if self._outbox is not None and (self._unsent or self._samples or self._outliers):
            self._outbox.put_later("router_traffic", lambda: encode(self._take_traffic()))

    def _take_traffic(self) -> RouterTraffic:
        unsent, self._unsent = self._unsent, {}
        samples = tuple(self._samples)
        self._samples.clear()
        return RouterTraffic(tuple(unsent.values()), samples, time.time_ns(), self._outliers)


def _added(earlier: RouteTraffic, later: RouteTraffic) -> RouteTraffic:
    requests = earlier.requests + later.requests
    return replace(
        later,
        requests=requests,
        client_errors=earlier.client_errors + later.client_errors,
        server_errors=earlier.server_errors + later.server_errors,
        failed_connections=earlier.failed_connections + later.failed_connections,
        latency=(earlier.latency * earlier.requests + later.latency * later.requests) // max(1, requests),
        aborts=earlier.aborts + later.aborts,
        broken_off=earlier.broken_off + later.broken_off,
        held=earlier.held + later.held,
    )
