"""The containers of the local Docker Engine that are connected to networks of the cluster, but belong to no service."""

import json
from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_address
from typing import Any
from urllib.parse import urlencode

from core.errors import Unavailable
from core.model import NetworkAddress, NetworkReference
from proto import attachments_pb2 as pb
from pyswarm.daemon.attachments.dns_redirects import Redirects
from pyswarm.daemon.node_api import ATTACHMENT_LABEL, DNS_LABEL
from worker.engine_calls.local_engine import LocalEngine
from worker.executor.labels import TASK_LABEL
from worker.network import Standalone
from worker.network.engine import LABEL

_EVENTS = ("start", "die", "destroy", "rename", "connect", "disconnect")


@dataclass(frozen=True, slots=True)
class EngineContainer:
    id: str
    name: str
    attachment_id: str
    """The id of the AttachedContainer, from the container's label; empty if the container was connected after its
    creation."""
    state: str
    networks: Mapping[str, str]
    """The container's networks. Maps each network's name in the engine to its id in the cluster."""
    addresses: tuple[str, ...]
    """The container's IPv4 addresses in `networks`."""
    others: frozenset[str]
    """The names of the container's networks that belong only to the engine."""

    def report(self) -> pb.ReportedContainer:
        return pb.ReportedContainer(
            id=self.attachment_id,
            container_id=self.id,
            name=self.name,
            stopped=self.state in ("exited", "dead"),
            network_ids=self.networks.values(),
        )


class EngineContainers:
    """Every method may raise Unavailable. Without an `engine`, there are no containers."""

    def __init__(self, engine: LocalEngine | None) -> None:
        self._engine = engine
        self.redirects = Redirects()
        self._nameservers: dict[str, tuple[str, ...]] = {}
        """Maps the ids of containers to the DNS servers that the user has chosen."""

    async def changes(self) -> AsyncIterator[Collection[str]]:
        """Yield `()` first, then a tuple for each event that can change a container's networks, name or state.

        The tuple contains the container's id, and for an event of a network also the network's id. End when the engine
        ends, or at once if no engine runs.
        """
        if self._engine is None or not await self._engine.is_served():
            return
        yield ()
        filters = json.dumps({"type": ["container", "network"], "event": _EVENTS})
        async for event in self._engine.lines(f"/events?{urlencode({'filters': filters})}", None):
            actor = event.get("Actor") or {}
            yield actor.get("ID", ""), (actor.get("Attributes") or {}).get("container", "")

    async def list(self) -> list[EngineContainer]:
        """Return the containers, including stopped ones."""
        found = await self._get(f"/networks?{urlencode({'filters': json.dumps({'label': [LABEL]})})}") or ()
        networks = {network["Name"]: network["Labels"][LABEL] for network in found}
        if not networks:
            return []
        query = urlencode({"all": "true", "filters": json.dumps({"network": list(networks)})})
        listed = await self._get(f"/containers/json?{query}") or ()
        return [_read(item, networks) for item in listed if TASK_LABEL not in (item.get("Labels") or {})]

    async def disconnect(self, container: EngineContainer, network: str) -> None:
        """Disconnect the container from the network that the engine calls `network`."""
        assert self._engine is not None
        body = json.dumps({"Container": container.id, "Force": True}).encode()
        headers = [("Content-Type", "application/json")]
        async with self._engine.request("POST", f"/networks/{network}/disconnect", None, headers, body) as response:
            await response.read()

    async def endpoints(self, container: EngineContainer) -> Mapping[str, tuple[NetworkReference, NetworkAddress]]:
        """Return the container's aliases and address in each network.

        The keys are the networks' names in the engine.
        """
        details = await self._get(f"/containers/{container.id}/json")
        endpoints = details["NetworkSettings"]["Networks"] if details is not None else {}
        return {
            name: (
                NetworkReference(network_id, tuple(endpoints[name].get("Aliases") or ())),
                NetworkAddress(network_id, _address(endpoints[name])),
            )
            for name, network_id in container.networks.items()
            if name in endpoints
        }

    async def standalone(self, containers: Sequence[EngineContainer]) -> dict[str, Standalone]:
        """Return what decides where the containers' DNS queries are forwarded. The keys are addresses."""
        networks = await self._get("/networks") if containers else None
        with_way_out = {item["Name"] for item in networks or () if not item["Internal"] and item["Driver"] != "null"}
        found: dict[str, Standalone] = {}
        for container in containers:
            if container.id not in self._nameservers:
                self._nameservers[container.id] = _nameservers(await self._get(f"/containers/{container.id}/json"))
            described = Standalone(self._nameservers[container.id], not with_way_out.isdisjoint(container.others))
            found |= dict.fromkeys(container.addresses, described)
        return found

    async def redirect_dns(self, container: EngineContainer) -> None:
        """Redirect a running container's DNS queries to its networks' DNS server, unless they already go there."""
        if details := await self._get(f"/containers/{container.id}/json"):
            await self.redirects.update(details, container.networks)

    async def forget(self, kept: Collection[str]) -> None:
        """Forget the containers whose ids are not in `kept`. They get their own DNS servers back."""
        for container_id in self.redirects.containers - set(kept):
            await self.redirects.update(await self._get(f"/containers/{container_id}/json") or {"Id": container_id}, ())
        self._nameservers = {key: servers for key, servers in self._nameservers.items() if key in kept}

    async def _get(self, path: str) -> Any:
        """Return the engine's response, or None if there is no such object."""
        if self._engine is None:
            return None
        async with self._engine.request("GET", path, None) as response:
            found = await response.json()
        if response.status not in (200, 404):
            raise Unavailable(f"the Docker Engine answers GET {path}: {found.get('message')}")
        return found if response.status == 200 else None


def _read(listed: Mapping[str, Any], networks: Mapping[str, str]) -> EngineContainer:
    """Return a container of the engine's list. `networks` maps names in the engine to ids in the cluster."""
    names = [name.removeprefix("/") for name in listed.get("Names") or ()]
    endpoints = listed["NetworkSettings"]["Networks"]
    return EngineContainer(
        id=listed["Id"],
        name=next((name for name in names if "/" not in name), ""),  # a linked container has more names, like /web/db
        attachment_id=(listed.get("Labels") or {}).get(ATTACHMENT_LABEL, ""),
        state=listed["State"],
        networks={name: networks[name] for name in endpoints if name in networks},
        addresses=tuple(_address(endpoint) for name, endpoint in endpoints.items() if name in networks),
        others=frozenset(endpoints.keys() - networks.keys()),
    )


def _nameservers(details: Mapping[str, Any] | None) -> tuple[str, ...]:
    """Return the DNS servers that the user has chosen for a container. Invalid addresses are left out."""
    if details is None:
        return ()
    labels = details["Config"].get("Labels") or {}
    servers = labels.get(DNS_LABEL, "").split(",") if ATTACHMENT_LABEL in labels else details["HostConfig"].get("Dns")
    found = []
    for server in servers or ():
        with suppress(ValueError):
            found.append(str(ip_address(server)))
    return tuple(found)


def _address(endpoint: Mapping[str, Any]) -> str:
    return str((endpoint.get("IPAMConfig") or {}).get("IPv4Address") or endpoint.get("IPAddress", ""))
