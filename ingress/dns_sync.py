"""Sends the relay process the DNS names that the containers of this node can resolve."""

import asyncio
from collections.abc import Mapping

from core.errors import Unavailable
from core.logs import logger
from core.model import DNSClient, DNSZone, NetworkError
from ingress.channel import Channel
from ingress.control import Message
from ingress.dns.table import EMPTY_TABLE, DNSTable, dns_change_to_json, dns_difference, dns_table

log = logger("ingress.names")


class RelayDNS:
    """Implements core.model.DNSService. `ingress.client.RelayPorts` connects it to the relay."""

    def __init__(self, connected: asyncio.Event) -> None:
        """`connected` is set while a relay is connected."""
        self.errors: tuple[NetworkError, ...] = ()
        """The networks whose names cannot be served now."""
        self._connected = connected
        self._channel: Channel | None = None
        self._lock = asyncio.Lock()
        self._wanted: DNSTable | None = None
        self._applied: DNSTable | None = None
        """The names that the relay has, or None if they are unknown. They are unknown after a failed call."""
        self._version = 0

    async def apply(self, zones: tuple[DNSZone, ...], clients: tuple[DNSClient, ...]) -> tuple[NetworkError, ...]:
        """Replace the names that the relay serves. Wait while no relay runs.

        Raises Unavailable if the relay ends before it answers, and DeadlineExceeded if it does not answer in time.
        """
        self._wanted = dns_table(zones, clients)
        await self._connected.wait()
        async with self._lock:
            await self._send()
        return self.errors

    async def connect(self, channel: Channel) -> None:
        """Use the relay behind `channel`, and send all names to the relay. Raises Unavailable, DeadlineExceeded."""
        async with self._lock:
            self._channel = channel
            self._applied = None
            if self._wanted is not None:
                await self._send()

    def errors_changed(self, message: Message) -> None:
        """Store and log the errors in a response or event of the relay."""
        texts: Mapping[str, str] = message["errors"]
        errors = tuple(NetworkError(network_id, text) for network_id, text in sorted(texts.items()))
        for error in errors:
            if error not in self.errors:
                log.warning(
                    "the containers of a network cannot look up names", network=error.network_id, reason=error.message
                )
        if self.errors and not errors:
            log.info("the containers of all networks can look up names again")
        self.errors = errors

    async def _send(self) -> None:
        """Send the wanted names, or only the changes if the relay's names are known."""
        channel, wanted = self._channel, self._wanted
        if channel is None or wanted is None:
            raise Unavailable("the relay is not running")
        applied, self._applied = self._applied, None
        base = self._version if applied is not None else None
        self._version += 1
        change = dns_change_to_json(dns_difference(applied or EMPTY_TABLE, wanted))
        response = await channel.call("names", base=base, version=self._version, change=change)
        self._applied = wanted
        self.errors_changed(response)
