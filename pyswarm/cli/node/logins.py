"""Finds out how SSH reaches nodes, and logs in."""

from collections.abc import Sequence
from contextlib import ExitStack, closing

from core.errors import FailedPrecondition, PyswarmError
from core.host_port import parse_host_port
from pyswarm.cli.cluster.hosts import ask_password
from pyswarm.cli.output.printing import print_text
from pyswarm.client.connection import Client
from pyswarm.client.contexts import Contexts
from pyswarm.client.errors import ApiError
from pyswarm.client.hosts.node_host import NodeHost
from pyswarm.client.ssh.address import SshAddress
from pyswarm.common import api

_MANAGERS = {"filters": {"role": ["manager"]}}


def hostname(node: api.Node) -> str:
    return (node.get("Description") or {}).get("Hostname") or node["ID"]


class Logins:
    """The logins stay open until `stack` ends. Each address that leads to a node is remembered for later commands."""

    def __init__(self, client: Client, stack: ExitStack) -> None:
        self._client = client
        self._stack = stack
        self._contexts = Contexts()
        self._managers = client.remote_addresses
        self._user = self._managers[0].user if self._managers else "root"
        self._hosts: dict[SshAddress, tuple[NodeHost, str]] = {}

    def working_manager(self) -> Client:
        """Return the client, or else one for another manager. Under an upgraded leader, an older one lists no nodes.

        Raises the first error if no manager works.
        """
        try:
            self._client.get("/nodes", _MANAGERS)
        except ApiError as error:
            swarm = self._client.get("/info")["Swarm"]
            others = swarm.get("RemoteManagers") or []
            is_manager = any(peer["NodeID"] == swarm.get("NodeID") for peer in others)
            found = next(filter(None, map(self._client_of, others if is_manager else ())), None)
            if found is None:
                raise error from None
            self._client = found
        return self._client

    def _client_of(self, manager: api.Peer) -> Client | None:
        """Return a client for the manager through SSH, or None if it does not work."""
        advertised = SshAddress(parse_host_port(manager["Addr"]).host, self._user)
        address = self._contexts.login_of(manager["NodeID"]) or advertised
        client = self._stack.enter_context(closing(Client(str(address))))
        client.accept_older_daemon()
        try:
            client.get("/nodes", _MANAGERS)
        except PyswarmError:
            return None
        return client

    def node_at(self, address: SshAddress, nodes: Sequence[api.Node]) -> api.Node:
        """Raises FailedPrecondition if the host is none of `nodes`."""
        _, node_id = self._log_in(address)
        for node in nodes:
            if node["ID"] == node_id or (not node_id and self._contexts.login_of(node["ID"]) == address):
                self._contexts.remember_login(node["ID"], address)
                return node
        wanted = f"the node {hostname(nodes[0])}" if len(nodes) == 1 else "a node of this cluster"
        raise FailedPrecondition(f"{address.host} is not {wanted}, or its daemon is stopped or locked")

    def host_of(self, node: api.Node, advice: str) -> NodeHost:
        """Log in at the remembered address, else at one of the context's, else at the advertised one."""
        address = self._contexts.login_of(node["ID"])
        try:
            if address is None and "ManagerStatus" in node:
                address = next((item for item in self._managers if self._log_in(item)[1] == node["ID"]), None)
            address = address or SshAddress(node["Status"].get("Addr", ""), self._user)
            self.node_at(address, [node])
        except PyswarmError as error:
            raise FailedPrecondition(f"cannot log in to {hostname(node)}: {error.message}\n{advice}") from None
        return self._hosts[address][0]

    def _log_in(self, address: SshAddress) -> tuple[NodeHost, str]:
        if address not in self._hosts:
            print_text(f"{address.host}: logging in", err=True)
            host = self._stack.enter_context(closing(NodeHost(address, ask_password)))
            self._hosts[address] = host, host.node_id()
        return self._hosts[address]
