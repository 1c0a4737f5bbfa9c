"""The host of a node, reached through SSH: its upgrade, its reboot, and the waiting for their results."""

import json
from contextlib import ExitStack, suppress

from pyswarm.client.errors import OperationFailed
from pyswarm.client.hosts import install
from pyswarm.client.hosts.shell import AskPassword, root_shell
from pyswarm.client.retry import wait_until
from pyswarm.client.ssh.address import SshAddress

REBOOT_TIMEOUT = 900.0
"""In seconds."""
_BOOT = "cat /proc/sys/kernel/random/boot_id; cut -d ' ' -f 22 /proc/1/stat"
"""A system container keeps the kernel's boot id, but its first process gets a new start time."""


class NodeHost:
    """Logs in at once, and stays logged in until `close`."""

    def __init__(self, address: SshAddress, ask_password: AskPassword) -> None:
        self.address = address
        self._ask_password = ask_password
        self._login = ExitStack()
        self._log_in()

    def close(self) -> None:
        self._login.close()

    def node_id(self) -> str:
        """Return an empty text if the daemon does not respond, is locked, or is in no cluster."""
        return (self.shell.swarm() or {}).get("NodeID", "")

    def version(self) -> str:
        """Return the version of the running daemon, or an empty text."""
        return next(
            ((item["Server"] or {}).get("Version", "") for item in map(json.loads, self.shell.objects("version"))), ""
        )

    def install(self, package: bytes | None) -> None:
        """Install beside the present version. The daemon keeps running until `restart`."""
        install.upgrade(self.shell, package)

    def restart(self) -> None:
        install.restart(self.shell)

    def reboot(self) -> None:
        """Return when SSH reaches the new system."""
        before = self.shell.output("sh", "-c", _BOOT)
        with suppress(OperationFailed):  # the connection may end first
            self.shell.run("systemctl", "reboot")

        def why_not_back() -> str:
            self._log_in()
            return "it has not shut down" if self.shell.output("sh", "-c", _BOOT) == before else ""

        wait_until(f"{self.address.host} is not back from its reboot", why_not_back, REBOOT_TIMEOUT)

    def why_unhealthy(self, version: str, is_manager: bool, unlock_key: str) -> str:
        """Return what the daemon lacks, or an empty text. Unlock a locked manager."""
        swarm = self.shell.swarm()
        if swarm is None:
            return "the daemon does not respond"
        if swarm["LocalNodeState"] == "locked" and unlock_key:
            self.shell.output(*self.shell.pyswarm("unlock"), input=f"{unlock_key}\n".encode())
        if swarm["LocalNodeState"] != "active":
            return swarm.get("Error") or f"the node is {swarm['LocalNodeState']}"
        if (running := self.version()) != version:
            return f"the daemon runs version {running}: check ExecStart in `systemctl cat pyswarm`"
        return (
            "its manager cannot read the cluster's state" if is_manager and not self.shell.objects("node", "ls") else ""
        )

    def _log_in(self) -> None:
        self._login.close()
        self.shell = self._login.enter_context(root_shell(self.address, self._ask_password))
