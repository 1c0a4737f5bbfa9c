"""Creates a bridge network in the Docker Engine for each cluster network on this node."""

from collections.abc import Container, Iterator, Mapping
from contextlib import contextmanager
from http import HTTPStatus
from typing import Any

from core.logs import logger
from worker.engine.calls import Engine, EngineError
from worker.engine.client import DEFAULT_URL
from worker.network.plan import DEFAULT_LINK, NodeLink, bridge_name, mtu, short
from worker.network.state import KnownNetwork

LABEL = "io.pyswarm.network"
"""The engine's networks with this label belong to this program. The value is the id of the cluster's network."""

log = logger("worker.network")


def engine_name(network: KnownNetwork) -> str:
    """Return the name of the engine's network.

    The engine sets a container's default route to the first of its networks in alphabetical order. So the names of
    internal networks, which have no way out, come last.
    """
    return f"pyswarm{'_' if network.settings.internal else '-'}{short(network.id)}"


def network_config(network: KnownNetwork, link: NodeLink = DEFAULT_LINK) -> dict[str, Any]:
    """Return the body of the request that creates the engine's network.

    The engine's option `Internal` is not used, because it also disables the engine's forwarding of DNS queries.
    """
    return {
        "Name": engine_name(network),
        "Driver": "bridge",
        "CheckDuplicate": True,
        "Labels": {LABEL: network.id},
        "EnableIPv6": any(":" in subnet.subnet for subnet in network.settings.subnets),
        "IPAM": {
            "Driver": "default",
            "Config": [{"Subnet": subnet.subnet, "Gateway": subnet.gateway} for subnet in network.settings.subnets],
        },
        "Options": {
            "com.docker.network.bridge.name": bridge_name(network.id),
            "com.docker.network.driver.mtu": str(mtu(network, link)),
        },
    }


class EngineNetworks:
    """Creates and removes networks of the engine at `url`. Every call may raise EngineGone or EngineError."""

    def __init__(self, url: str = DEFAULT_URL) -> None:
        self._engine = Engine(url)

    async def close(self) -> None:
        await self._engine.close()

    async def names(self) -> dict[str, str]:
        """Return the engine's name of each network that belongs to this program. The keys are network ids."""
        return {found["Labels"][LABEL]: found["Name"] for found in await self._engine.networks(LABEL)}

    async def create(self, network: KnownNetwork, link: NodeLink, bridge_exists: bool) -> None:
        """Create the network if it does not exist. Replace it if its bridge is missing or its subnets differ."""
        wanted = network_config(network, link)
        with _ignoring(HTTPStatus.NOT_FOUND):
            existing = await self._engine.network(wanted["Name"])
            if bridge_exists and _subnets(existing) == _subnets(wanted):
                return
            await self._engine.remove_network(wanted["Name"])
        with _ignoring(HTTPStatus.CONFLICT):  # the network exists
            await self._engine.create_network(wanted)

    async def remove(self, name: str) -> None:
        """Remove the network if it exists. Raises EngineError if running containers use it."""
        with _ignoring(HTTPStatus.NOT_FOUND):
            await self._engine.remove_network(name)

    async def remove_others(self, kept: Container[str]) -> set[str]:
        """Remove this program's networks whose ids are not in `kept`.

        A network cannot be removed while a container uses it. Return the ids of such networks.
        """
        remaining = set()
        for network_id, name in (await self.names()).items():
            if network_id not in kept:
                try:
                    await self.remove(name)
                except EngineError as error:
                    log.info("a network of the engine is not removed yet", network=name, reason=str(error))
                    remaining.add(network_id)
        return remaining


def _subnets(config: Mapping[str, Any]) -> set[tuple[str, str]]:
    return {(subnet["Subnet"], subnet.get("Gateway", "")) for subnet in config["IPAM"]["Config"]}


@contextmanager
def _ignoring(status: HTTPStatus) -> Iterator[None]:
    try:
        yield
    except EngineError as error:
        if error.status != status:
            raise
