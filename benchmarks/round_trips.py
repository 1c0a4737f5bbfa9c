"""Counts the round trips of commands from a far laptop, with this version and with version 0.7.0. It prints JSON.

`python -m benchmarks.round_trips` needs root and openssh-server. Each command runs without delay, and with 160 ms more
for each round trip. The difference of its shortest times, divided by 160 ms, is the number of round trips. So those of
SSH, TLS and TCP's slow start count too. `ssh` is root with a kept login, and `gateway` a team's deployer.

Each service has a volume, a secret, a config and a network, and no task. No image is looked up in a registry.
"""

import argparse
import json
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks.report import publish, report_progress
from tests.support.lab.cluster import Cluster, new_hosts
from tests.support.lab.laptops import enable_gateway, new_token
from tests.support.lab.links import THIS_MACHINE, far_away
from tests.support.servers.versions import PROJECT, unpack_last_release
from tests.support.system.ssh import Laptop

DELAY_MS = 160
_NEAR_RUNS = 3
"""Runs without delay for each with it. They are short, and a slow one would make the count too low."""
Words = Sequence[str]
Variables = Mapping[str, str]


def write_stack(folder: Path, services: int) -> Words:
    """Write the files of a stack, and return the arguments with which commands find it."""
    name = f"of{services}"
    keys = [f"service{number}" for number in range(services)]
    shared = {"image": "busybox", "secrets": ["key"], "configs": ["settings"], "deploy": {"replicas": 0}}
    stack = {
        "services": {key: {**shared, "environment": {"NAME": key}, "volumes": [f"{key}:/data"]} for key in keys},
        "volumes": dict.fromkeys(keys),
        "secrets": {"key": {"file": "content"}},
        "configs": {"settings": {"file": "content"}},
    }
    (folder / "content").write_text("colour=blue\n")
    (folder / f"{name}.json").write_text(json.dumps(stack))
    return ("--resolve-image", "never", "-c", str(folder / f"{name}.json"), name)


def form(cluster: Cluster, source: Path, stacks: Sequence[str]) -> str:
    """Create a cluster that runs the code in `source`. Return the link of a user who may deploy the stacks."""
    cluster.start_daemon_from(source, "m1")
    cluster.pyswarm("m1", "init", "--advertise-addr", cluster.host("m1").address)
    enable_gateway(cluster)
    cluster.pyswarm("m1", "team", "create", "shop", "--stacks", ",".join(stacks))
    cluster.pyswarm("m1", "user", "add", "deployer", "--grant", "deployer:shop", "--no-invitation")
    return new_token(cluster, "deployer").text


def shortest_time(laptop: Laptop, words: Words, variables: Variables, rounds: int) -> float:
    seconds = []
    for _ in range(rounds):
        begin = time.monotonic()
        laptop.pyswarm(*words, environment=variables)
        seconds.append(time.monotonic() - begin)
    return min(seconds)


def round_trips(laptop: Laptop, words: Words, variables: Variables, rounds: int) -> dict[str, float]:
    near = shortest_time(laptop, words, variables, _NEAR_RUNS * rounds)
    with far_away(THIS_MACHINE, DELAY_MS):
        far = shortest_time(laptop, words, variables, rounds)
    return {"near_s": round(near, 2), "far_s": round(far, 2), "trips": round((far - near) * 1000 / DELAY_MS)}


def measure(folder: Path, source: Path, options: argparse.Namespace) -> dict[str, dict[str, dict[str, float]]]:
    """Return the figures of each way and command. The daemon and the commands run the code in `source`."""
    laptop = Laptop(folder)
    laptop.environment["PYTHONPATH"] = str(source)
    stacks = {"small": write_stack(folder, 2), "large": write_stack(folder, options.services)}
    with new_hosts(managers=1, workers=0) as cluster, laptop.sshd(cluster.host("m1")) as server:
        laptop.pyswarm("login", stdin=form(cluster, source, [stack[-1] for stack in stacks.values()]))
        # Only the shortest time counts, so a login that expires does no harm.
        ways = {"ssh": {"PYSWARM_HOST": server.url, "PYSWARM_SSH_PERSIST": "30s"}, "gateway": {}}
        results: dict[str, dict[str, dict[str, float]]] = {way: {} for way in ways}
        for size, stack in stacks.items():
            laptop.pyswarm("stack", "deploy", *stack, environment=ways["ssh"])
            commands = {
                "service ls": ("service", "ls"),
                "status": ("status",),
                "plan": ("stack", "plan", *stack),
                "deploy": ("stack", "deploy", *stack),
            }
            for way, variables in ways.items():
                for name, words in commands.items():
                    figures = round_trips(laptop, words, variables, options.rounds)
                    report_progress(f"{way}, {size} {name}: {figures}")
                    results[way][f"{size} {name}"] = figures
    return results


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--services", type=int, default=50, help="in the large stack; the small one has 2")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--only", choices=["released", "current"])
    options = parser.parse_args()
    results = {}
    with TemporaryDirectory() as folder:
        sources = {"released": unpack_last_release(Path(folder, "source")), "current": PROJECT}
        for version in [options.only] if options.only else sources:
            results[version] = measure(Path(folder, version), sources[version], options)
    publish("round_trips", results)


if __name__ == "__main__":
    main()
