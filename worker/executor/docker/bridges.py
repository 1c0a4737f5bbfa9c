"""Creates a bridge network in the Docker Engine for each cluster network on this node."""

from collections.abc import Container, Mapping
from http import HTTPStatus
from typing import Any

from core.logs import logger
from worker.engine.calls import Engine, EngineError, ignoring
from worker.network.engine import LABEL, engine_name
from worker.network.plan import DEFAULT_LINK, NodeLink, bridge_name, mtu
from worker.network.state import KnownNetwork

log = logger("worker.network")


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


class DockerBridges:
    """Implements `worker.network.engine.Bridges`."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine

    async def create(self, network: KnownNetwork, link: NodeLink, bridge_exists: bool) -> None:
        """Create the network if it does not exist. Replace it if its bridge is missing or its subnets differ."""
        wanted = network_config(network, link)
        with ignoring(HTTPStatus.NOT_FOUND):
            existing = await self._engine.network(wanted["Name"])
            if bridge_exists and _subnets(existing) == _subnets(wanted):
                return
            await self._engine.remove_network(wanted["Name"])
        with ignoring(HTTPStatus.CONFLICT):  # the network exists
            await self._engine.create_network(wanted)

    async def remove_others(self, kept: Container[str]) -> set[str]:
        remaining = set()
        for found in await self._engine.networks(LABEL):
            network_id, name = found["Labels"][LABEL], found["Name"]
            if network_id not in kept:
                try:
                    with ignoring(HTTPStatus.NOT_FOUND):
                        await self._engine.remove_network(name)
                except EngineError as error:
                    log.info("a network of the engine is not removed yet", network=name, reason=str(error))
                    remaining.add(network_id)
        return remaining


def _subnets(config: Mapping[str, Any]) -> set[tuple[str, str]]:
    return {(subnet["Subnet"], subnet.get("Gateway", "")) for subnet in config["IPAM"]["Config"]}
