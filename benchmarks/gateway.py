"""Compares commands through the gateway with the same commands through SSH, and with the daemon's own socket.

`python -m benchmarks.gateway` needs root and openssh-server, and prints JSON with median seconds. The ways take turns.
The socket is the floor. `ssh_kept` reuses an open login, as commands do for five minutes after the first one.
"""

import argparse
import statistics
import time
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks.report import publish
from pyswarm.common.socket_path import DEFAULT_SOCKET
from tests.support.lab.cluster import SWARM_POLICY, new_hosts
from tests.support.lab.laptops import enable_gateway, new_token
from tests.support.system.ssh import Laptop

COMPOSE = "services: {web: {image: busybox, command: sleep 100000, deploy: {replicas: 2}}}"
COMMANDS = {
    "service ls": ("", ("service", "ls")),
    "stack plan": (COMPOSE, ("stack", "plan", "--resolve-image", "never", "-c", "-", "shop")),
    "exec true": ("", ("exec", "shop_web", "true")),
    "exec with 50 MB of input": ("x" * 50_000_000, ("exec", "-i", "shop_web", "wc", "-c")),
}


def measure(folder: Path, rounds: int) -> dict[str, dict[str, float]]:
    laptop = Laptop(folder)
    with new_hosts(managers=1, workers=0) as cluster, laptop.sshd(cluster.host("m1")) as server:
        cluster.form(*SWARM_POLICY)
        enable_gateway(cluster)
        cluster.pyswarm("m1", "team", "create", "shop")
        cluster.pyswarm("m1", "user", "add", "deployer", "--grant", "deployer:shop", "--no-invitation")
        cluster.pyswarm("m1", "stack", "deploy", "--resolve-image", "never", "-c", "-", "shop", input=COMPOSE.encode())
        cluster.wait_running("shop_web", 2)
        assert laptop.run("login", stdin=new_token(cluster, "deployer").text).exit == 0
        ways = {
            "socket": {"PYSWARM_HOST": f"unix://{cluster.host('m1').path(DEFAULT_SOCKET)}"},
            "gateway": {},
            "ssh": {"PYSWARM_HOST": server.url, "PYSWARM_SSH_PERSIST": "0"},
            "ssh_kept": {"PYSWARM_HOST": server.url, "PYSWARM_SSH_PERSIST": "30s"},
        }
        times = {name: {way: list[float]() for way in ways} for name in COMMANDS}
        for name, (stdin, words) in COMMANDS.items():
            for way, variables in [*ways.items()] * rounds:
                begin = time.monotonic()
                result = laptop.run(*words, stdin=stdin, environment=variables)
                times[name][way].append(time.monotonic() - begin)
                assert result.exit == 0, result.stderr
    return {name: {way: round(statistics.median(row[way]), 3) for way in row} for name, row in times.items()}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=11)
    with TemporaryDirectory() as folder:
        publish("gateway", measure(Path(folder), parser.parse_args().rounds))


if __name__ == "__main__":
    main()
