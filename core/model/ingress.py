"""Published ports and their backends.

Each node's kernel forwards connections to the backends. A relay, which is a process on each node, forwards the
connections that the kernel cannot forward.
"""

from dataclasses import dataclass
from typing import Protocol as TypingProtocol

from core.model.spec import Binding
from core.model.states import Protocol
from core.model.status import PortError


@dataclass(frozen=True, slots=True)
class Backend:
    task_id: str = ""
    node_id: str = ""
    node_addr: str = ""
    """Without port. Other nodes reach the relay of the task's node at this address."""
    address: str = ""
    """Only the task's node can reach this address."""
    target_port: int = 0
    proxy_port: int = 0
    """If set, relays use this port instead, and send a PROXY header. All backends of a port have one, or none."""


@dataclass(frozen=True, slots=True)
class PublishedPort:
    service_id: str = ""
    protocol: Protocol = Protocol.TCP
    published_port: int = 0
    backends: tuple[Backend, ...] = ()
    proxy_protocol: int = 0
    """The version of the PROXY protocol header; 0 for no header."""
    host_ip: str = ""
    takes_over: bool = False
    """Whether the kernel forwards the port even while another program has bound it (core.settings.port_handover)."""

    @property
    def binding(self) -> Binding:
        return Binding(self.protocol, self.published_port, self.host_ip)


@dataclass(frozen=True, slots=True)
class IngressState:
    """A state with a higher version replaces an earlier state."""

    version: int = 0
    ports: tuple[PublishedPort, ...] = ()
    nodes: tuple[str, ...] = ()
    """The ids of the cluster's nodes. A relay accepts connections only from the relays of these nodes."""
    is_drained: bool = False
    """Whether the node that applies the state is drained. The node sets this itself."""
    is_lossy: bool = False
    """Whether that node loses large packets, or all packets, with all its partners. The node sets this too."""


@dataclass(frozen=True, slots=True)
class IngressChange:
    """The changes of the ingress state since the last version that the node has received.

    An item is a service or a task. `ports` contains all ports of each changed item. Ports of services have no backends,
    and ports of tasks have the task as their only backend.
    """

    version: int = 0
    complete: bool = False
    """Whether the node first discards its copy of the state."""
    ports: tuple[PublishedPort, ...] = ()
    removed: tuple[str, ...] = ()
    """The ids of items without ports."""
    nodes: tuple[str, ...] = ()
    """The ids of added nodes. Only nodes with published tasks receive them. Other nodes accept no connections
    from relays."""
    removed_nodes: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class IngressAck:
    """Confirms that new connections use this version or a later version."""

    version: int = 0
    errors: tuple[PortError, ...] = ()


@dataclass(frozen=True, slots=True)
class IngressNetwork:
    """The network over which this node's kernel forwards connections to published ports."""

    bridge: str
    device: str
    """The VXLAN device that connects the bridge to other nodes."""
    tasks: frozendict[str, str]
    """Maps task ids to IPv4 addresses."""
    nodes: frozendict[str, str]
    """Maps node ids to addresses."""
    unusable: frozenset[str] = frozenset()
    """The ids of the tasks that this node does not reach, or that have ended without a leader's notice."""
    distant: frozenset[str] = frozenset()
    """The ids of the tasks outside this node's zone."""


class PublishedPorts(TypingProtocol):
    async def apply(self, state: IngressState) -> IngressAck:
        """Wait until new connections use `state`.

        The result's `errors` field contains the ports that cannot be bound. These ports are retried in the background.
        """
        ...
