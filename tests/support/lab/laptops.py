"""Users of the gateway on the lab's hosts."""

import subprocess
from dataclasses import replace

from pyswarm.common.gateway import Link, parse_link
from tests.support.lab.cluster import PYSWARM, Cluster, accepts
from tests.support.waiting import wait_for


def enable_gateway(cluster: Cluster) -> None:
    cluster.pyswarm("m1", "gateway", "enable", "ops.test", "--no-terminal")
    managers = [name for name, node in cluster.nodes().items() if "ManagerStatus" in node]
    wait_for("each gateway listens", lambda: all(accepts(cluster.host(name).address, 2376) for name in managers))


def new_token(cluster: Cluster, user: str, manager: str = "m1") -> Link:
    """Return a link with a token that leads only to this manager."""
    link = parse_link(cluster.api("m1").post(f"/pyswarm/users/{user}/tokens", {})["Link"])
    return replace(link, addresses=(cluster.host(manager).address,))


class Laptop:
    """Runs commands with a user's own configuration, on a host that is in no cluster."""

    def __init__(self, cluster: Cluster, host: str, user: str, grant: str, manager: str = "m1") -> None:
        self.host = cluster.host(host)
        self._prefix = ("env", f"XDG_CONFIG_HOME=/srv/host/{user}", PYSWARM)
        output = cluster.host("m1").run("pyswarm", "user", "add", user, "--grant", grant).stdout.decode()
        link = parse_link(output)
        addresses = sorted(link.addresses, key=lambda address: address != cluster.host(manager).address)
        invitation = replace(link, addresses=tuple(addresses))
        self("login", input=invitation.text.encode())

    def __call__(self, *words: str, input: bytes | None = None) -> str:
        return self.host.run(*self._prefix, *words, input=input, timeout=300).stdout.decode()

    def refusal(self, *words: str) -> str:
        done = self.host.run(*self._prefix, *words, check=False, timeout=300)
        assert done.returncode, done.stdout
        return done.stderr.decode()

    def start(self, *words: str) -> subprocess.Popen[bytes]:
        pipe = subprocess.PIPE
        return subprocess.Popen(
            self.host.command(*self._prefix, *words), stdin=pipe, stdout=pipe, stderr=subprocess.STDOUT
        )
