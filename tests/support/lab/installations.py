"""Runs the command of a chosen version on the lab's hosts, and upgrades their daemons."""

from dataclasses import dataclass, field, replace
from pathlib import Path

from pyswarm.tools.dev import Host
from tests.support.lab.cluster import Cluster, ignoring_errors
from tests.support.servers.versions import PROJECT, THIS_VERSION
from tests.support.waiting import wait_for

_TIMEOUT = 300


@dataclass(frozen=True)
class Command:
    """The command `pyswarm` on a host, with the code in the folder `source`."""

    host: Host
    source: Path = PROJECT
    variables: dict[str, str] = field(default_factory=dict)

    def with_variables(self, **variables: str) -> Command:
        return replace(self, variables=self.variables | variables)

    def run(self, *arguments: str, stdin: str = "") -> str:
        """Run a command that must succeed, and return its standard output."""
        done = self.host.run(*self._program(), *arguments, input=stdin.encode(), timeout=_TIMEOUT)
        return done.stdout.decode()

    def refusal(self, *arguments: str, stdin: str = "") -> str:
        """Run a command that must fail, and return its standard error."""
        done = self.host.run(*self._program(), *arguments, input=stdin.encode(), timeout=_TIMEOUT, check=False)
        assert done.returncode != 0, done.stdout
        return done.stderr.decode()

    def _program(self) -> list[str]:
        assignments = [f"{name}={value}" for name, value in self.variables.items()]
        return ["env", f"PYTHONPATH={self.source}", *assignments, "pyswarm"]


def upgrade(cluster: Cluster, name: str) -> None:
    """Restart a daemon of a released version with this version, and wait until its node is ready."""

    def is_upgraded() -> bool:
        node = cluster.nodes()[name]
        return node["Description"]["PyswarmVersion"] == THIS_VERSION and node["Status"]["State"] == "ready"

    assert not is_upgraded()
    count = len(cluster.nodes())
    cluster.stop_daemon(name)
    cluster.start_daemon_from(PROJECT, name)
    wait_for(f"{name} reports this version", ignoring_errors(is_upgraded))
    cluster.wait_ready(count)
