"""This node's part of the networks that connect containers on different nodes."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Protocol

from core.model import DNSConfig, NetworkAck, NetworkUpdate, Subnet, Task
from core.model.status import NodeReport
from worker.network.state import KnownNetwork


@dataclass(frozen=True, slots=True)
class Attachment:
    """How the executor connects a task's container to a network."""

    network: str
    """The name of the engine's network."""
    addresses: tuple[str, ...]
    """The container's addresses, without prefix lengths."""
    mac: str
    nameserver: str
    """The address of the DNS server for the network's names."""
    driver_options: Mapping[str, str] = field(default_factory=dict)
    """The service's options for the engine's network driver."""
    internal: bool = field(default=False, kw_only=True)
    """Whether the network has no way out."""
    ingress: bool = field(default=False, kw_only=True)
    dns: DNSConfig = field(default_factory=DNSConfig)
    """The container's other DNS settings. They are the same in all its attachments."""
    bridge: str = field(default="", kw_only=True)
    subnets: tuple[Subnet, ...] = field(default=(), kw_only=True)

    def dns_settings(self) -> dict[str, list[str]]:
        """Return the fields of HostConfig for a container whose first network this is."""
        found = {
            "Dns": (self.nameserver, *self.dns.nameservers),
            "DnsSearch": self.dns.search,
            "DnsOptions": self.dns.options,
        }
        return {key: list(values) for key, values in found.items() if values}


@dataclass(frozen=True, slots=True)
class Standalone:
    """The network settings of a container without a service. They come from the engine, not from the managers."""

    nameservers: tuple[str, ...] = ()
    """The DNS servers that the user has chosen."""
    has_external_access: bool = False
    """Whether the container is also in a network of the engine that is not internal."""


class Networks(Protocol):
    @property
    def known(self) -> tuple[KnownNetwork, ...]:
        """The cluster's networks that this node uses."""
        ...

    @property
    def features(self) -> tuple[str, ...]:
        """The features for NodeDescription.network_features."""
        ...

    @property
    def problems(self) -> tuple[NodeReport, ...]:
        """The problems for NodeDescription.reports."""
        ...

    @property
    def encryption_problem(self) -> str:
        """The text for NodeDescription.encryption_problem."""
        ...

    @property
    def host_subnets(self) -> tuple[str, ...]:
        """The subnets for NodeDescription.host_subnets."""
        ...

    @property
    def host_routes(self) -> tuple[str, ...]:
        """The subnets for NodeDescription.host_routes."""
        ...

    @property
    def far_nodes(self) -> Mapping[str, int]:
        """The round trips for NodeDescription.far_nodes."""
        ...

    async def apply(self, update: NetworkUpdate) -> NetworkAck:
        """Apply `update`, and return when this node forwards packets as `update` requires.

        The result's `errors` lists all networks that cannot be set up now. Their set-up is retried in the background.
        """
        ...

    async def attachments(self, task: Task) -> tuple[Attachment, ...]:
        """Wait until this node has the task's networks. Return how to connect the task's container to them.

        The first network gives the container its default route and its DNS server. Raises TaskError if this node cannot
        have one of the networks, and TemporaryError while a failed set-up is retried.
        """
        ...

    async def set_standalone(self, containers: Mapping[str, Standalone]) -> None:
        """Replace the descriptions of the attached containers. The keys are their addresses in the networks."""
        ...


class NoNetworks:
    """Acknowledges every update without applying it, for simulated nodes."""

    known: tuple[KnownNetwork, ...] = ()
    features: tuple[str, ...] = ("overlay", "ipv6")
    problems: tuple[NodeReport, ...] = ()
    encryption_problem = ""
    host_subnets: tuple[str, ...] = ()
    host_routes: tuple[str, ...] = ()
    far_nodes: Mapping[str, int] = frozendict()

    async def apply(self, update: NetworkUpdate) -> NetworkAck:
        return NetworkAck(version=update.version)

    async def attachments(self, task: Task) -> tuple[Attachment, ...]:
        return ()

    async def set_standalone(self, containers: Mapping[str, Standalone]) -> None: ...
