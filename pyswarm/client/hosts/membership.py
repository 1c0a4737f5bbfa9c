"""Makes a host the first manager of a new cluster, or a node of an existing one. Both can be repeated."""

import json
import time
from collections.abc import Sequence
from ipaddress import ip_address

from core.errors import FailedPrecondition
from core.host_addresses import is_ip_address
from core.model.node_addresses import is_public
from core.settings.network_options import is_encrypted
from pyswarm.client.connection import Client, path_to
from pyswarm.client.contexts import Contexts
from pyswarm.client.data_path import data_path_warnings
from pyswarm.client.errors import OperationFailed, unless_not_found
from pyswarm.client.hosts.facts import SURVEY, Facts, parse_facts, system_packages
from pyswarm.client.hosts.install import Report, install, require_package
from pyswarm.client.hosts.shell import RootShell, json_lines
from pyswarm.client.lookups import manager_address
from pyswarm.client.retry import INTERVAL, with_retries
from pyswarm.common import api
from pyswarm.common.socket_path import SOCKET_GROUP

_READY_TIMEOUT = 120.0
"""In seconds."""


class NewNode:
    """A host that shall become a node. `package` is the content of pyswarm's Debian package, if the user gave one.

    Without `executor`, the host keeps its own.
    """

    def __init__(self, shell: RootShell, package: bytes | None, report: Report, executor: str | None = None) -> None:
        self._shell = shell
        self._executor = executor
        self._package = package
        self.address = shell.address
        self._show = report

    def init(self, flags: Sequence[str], check_flags: Sequence[str], is_forced: bool) -> bool:
        """Run `pyswarm init` with `flags`, unless the host is a manager already. Return whether it was run.

        `check_flags` are for `pyswarm check`. `is_forced` says whether `flags` include --force-new-cluster.
        """
        facts, swarm = self._survey()
        if swarm is None:
            self._prepare(facts, *check_flags)
        elif not is_forced and not swarm["ControlAvailable"]:
            raise self._refusal(f"it is a worker of a cluster. {self._how_to_leave}")
        else:
            require_package(self._shell, self._package)
            if not is_forced:
                self._report("is a manager already, so nothing was changed")
                self._report(f"advertises {swarm.get('NodeAddr')}; `pyswarm reconnect` there changes that")
                return False
        self._report("creating the cluster")
        command = self._shell.pyswarm("init", *flags)
        try:
            self._shell.output(*command)
        except OperationFailed:
            if any(flag.startswith("--advertise-addr") for flag in flags) or not (own := self.address_to_advertise()):
                raise
            self._shell.output(*command, "--advertise-addr", own)
        swarm = self._shell.swarm() or {}
        Contexts().remember_login(swarm["NodeID"], self.address)
        self._report(f"advertises {swarm.get('NodeAddr')} to the other nodes")
        self._note_private_address(swarm.get("NodeAddr", ""))
        return True

    def start_daemon(self) -> None:
        """Install what is missing, and start the daemon for the login's user. Refuse a node of a cluster."""
        facts, swarm = self._survey()
        if swarm is not None:
            raise self._refusal(f"it is a node of a cluster. {self._how_to_leave}")
        self._prepare(facts)
        self._shell.output(
            *self._shell.pyswarm("system", "start-daemon", *(("--executor", self._executor) if self._executor else ()))
        )
        if not self.let_user_open_socket():
            raise self._refusal("log in as root")

    def address_to_advertise(self) -> str:
        """Return the address that SSH has reached, if the host's daemon cannot choose one; else an empty text."""
        own = self._shell.server_address
        if not own or ip_address(own).is_loopback or not (self._shell.swarm() or {}).get("HasSeveralAddresses"):
            return ""
        self._report(f"has several addresses; nodes will connect to {own} (to choose, use --advertise-addr)")
        return f"[{own}]" if ":" in own else own

    def check_may_join(self, client: Client, role: str) -> None:
        """Raise PyswarmError if `join` would refuse the host, or would not use the package. Change nothing."""
        if self._own_node(client, self._survey()[1], role):
            require_package(self._shell, self._package)

    def join(self, client: Client, role: str, flags: Sequence[str]) -> None:
        """Run `pyswarm join` with `flags`, unless the host is a node of `client`'s cluster. Wait until it is ready."""
        facts, swarm = self._survey()
        if node := self._own_node(client, swarm, role):
            if role == "worker" and node["Status"]["State"] != "ready" and self._reconnect(client):
                self._report("is a worker of this cluster already, and has the manager's present address now")
            else:
                self._report(f"is a {role} of this cluster already, so nothing was changed")
            self._wait_until_ready(client, node["ID"], role)
            return
        manager = manager_address(client)
        networks = client.get("/networks", {"filters": {"scope": {"swarm": True}}})
        encrypts = any(network.get("Ingress") and is_encrypted(network["Options"] or {}) for network in networks)
        self._prepare(facts, *network_flags(encrypts, client.get("/swarm").get("DataPathPort", 0)), manager)
        self._report(f"joining as a {role}")
        token = client.get("/swarm")["JoinTokens"][role.capitalize()]
        self._shell.output(*self._shell.pyswarm("join", "--token", "-", *flags, manager), input=f"{token}\n".encode())
        self._wait_until_ready(client, (self._shell.swarm() or {})["NodeID"], role)

    def _reconnect(self, client: Client) -> bool:
        """Give a worker the manager's address. Return false if it refuses, as one with a session does."""
        token = client.get("/swarm")["JoinTokens"]["Worker"]
        command = self._shell.pyswarm("join", "--token", "-", manager_address(client))
        return self._shell.run(*command, input=f"{token}\n".encode()).returncode == 0

    def let_user_open_socket(self) -> bool:
        """Add the login's user to the socket's group if necessary. Return whether the user can now open the socket."""
        shell = self._shell
        if shell.is_root:
            return True
        group = shell.output("stat", "-c", "%G", shell.address.socket).split()[-1]
        if group in shell.output("id", "-nG", "--", shell.user).split():
            return True
        if group != SOCKET_GROUP:
            self._report(f"WARNING: {shell.user} cannot open the daemon's socket; see `pyswarm daemon --socket-group`")
            return False
        shell.output("usermod", "-aG", group, "--", shell.user)
        self._report(f"{shell.user} is now in the group {group}, whose members have root's rights on all nodes")
        return True

    def unlock_key_text(self) -> str:
        return self._shell.output(*self._shell.pyswarm("unlock-key"))

    def _survey(self) -> tuple[Facts, api.SwarmInfo | None]:
        """Return the host's facts, and its membership as in GET /info, or None if it is in no cluster.

        Raises FailedPrecondition if the membership is unknown, or if pyswarm cannot be installed.
        """
        facts = parse_facts(self._shell.output("sh", "-c", SURVEY))
        swarm = self._shell.swarm() if "pyswarm" in facts.has else None
        if swarm is None and "state" in facts.has:
            raise self._refusal(
                "it has the state of a node in /var/lib/pyswarm, but no daemon runs. Start the daemon there with "
                "`systemctl start pyswarm`, and run this command again."
            )
        if swarm is not None and swarm["LocalNodeState"] == "locked":
            raise self._refusal(f"it is a locked manager: run `pyswarm -H {self.address} unlock` first")
        if swarm is not None and swarm["LocalNodeState"] != "inactive":
            return facts, swarm
        try:
            system_packages(facts, self._package is not None, self._executor)
        except FailedPrecondition as error:
            raise self._refusal(error.message) from None
        return facts, None

    def _own_node(self, client: Client, swarm: api.SwarmInfo | None, role: str) -> api.Node | None:
        """Return the host's node in `client`'s cluster, or None. Refuse a host of another cluster or role."""
        if swarm is None:
            return None
        node = unless_not_found(lambda: client.get(path_to("/nodes", swarm["NodeID"]))) if swarm["NodeID"] else None
        if not swarm["NodeID"] and swarm["Error"]:
            raise self._refusal(swarm["Error"])
        if node is None:
            raise self._refusal(f"it belongs to another cluster, or was removed from this one. {self._how_to_leave}")
        if node["Spec"]["Role"] != role:
            change = f"pyswarm node {'promote' if role == 'manager' else 'demote'} {node['ID']}"
            raise self._refusal(f"it is a {node['Spec']['Role']} of this cluster. To change that, run `{change}`.")
        return node

    def _prepare(self, facts: Facts, *arguments: str) -> None:
        """Install what is missing, and run `pyswarm check` with `arguments`. Raises OperationFailed for an error."""
        install(self._shell, facts, self._package, self._executor, self._report)
        self._report("checking the host")
        executor = ("--executor", self._executor) if self._executor else ()
        done = self._shell.run(*self._shell.pyswarm("check", "--format", "json", *executor, *arguments))
        findings: list[dict[str, str]] = list(map(json.loads, json_lines(done.stdout)))
        for finding in findings:
            if finding["Status"] == "warning":
                self._report(f"WARNING: {finding['Details']}")
        if done.returncode:
            errors = [finding["Details"] for finding in findings if finding["Status"] == "error"]
            lines = [f"{self.address.host}: {error}" for error in errors or [done.stderr.strip()]]
            raise OperationFailed("\n".join([*lines, "Correct this on the host, and run the command again."]))

    def _wait_until_ready(self, client: Client, node_id: str, role: str) -> None:
        advice = f"The host has joined. See `pyswarm node ls`, and `{self.address.ssh_command} pyswarm info`."
        Contexts().remember_login(node_id, self.address)
        end = time.monotonic() + _READY_TIMEOUT
        while True:
            node = with_retries(lambda: client.get(path_to("/nodes", node_id)), advice)
            is_voting = (node.get("ManagerStatus") or {}).get("Reachability") == "reachable"
            if node["Status"]["State"] == "ready" and (role == "worker" or is_voting):
                warnings = data_path_warnings(self._shell.swarm)
                self._report(f"ready as {role} {node['Description']['Hostname']} ({node_id})")
                self._note_private_address(node["Status"].get("Addr", ""))
                for warning in warnings:
                    self._report(f"WARNING: {warning}")
                return
            if time.monotonic() > end:
                raise OperationFailed(f"{self.address.host}: not ready after {_READY_TIMEOUT:.0f} s. {advice}")
            time.sleep(INTERVAL)

    def _note_private_address(self, advertised: str) -> None:
        if hides_public_address(advertised, self._shell.client_address):
            self._report(
                f"advertises the private address {advertised}, although SSH has used a public one. Only nodes in the "
                "same private network reach it; for others, give the public address as --advertise-addr"
            )

    def _report(self, text: str) -> None:
        self._show(f"{self.address.host}: {text}")

    @property
    def _how_to_leave(self) -> str:
        return (
            f"To remove its tasks and state, run `{self.address.ssh_command} pyswarm leave --force` as root. If "
            "it is the only manager of that cluster, this deletes all its services and secrets."
        )

    def _refusal(self, reason: str) -> FailedPrecondition:
        return FailedPrecondition(f"cannot use {self.address.host}: {reason}")


def network_flags(encrypts: bool, data_path_port: int) -> list[str]:
    """Return the flags with which `pyswarm check` tests the cluster's UDP port. Port 0 is the default one."""
    if encrypts:
        return ["--encrypt-networks"]
    return ["--no-encrypt-networks", *([f"--data-path-port={data_path_port}"] if data_path_port else [])]


def hides_public_address(advertised: str, ssh_client: str) -> bool:
    """Return whether a host advertises a private address, while its SSH connection has come from the internet."""
    return is_public(ssh_client) and is_ip_address(advertised) and not is_public(advertised)
