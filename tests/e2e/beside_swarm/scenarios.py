"""The events that both sides meet. A scenario causes an event, and then yields it to be observed."""

import json
import os
import time
from base64 import b64encode
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from core.host_port import parse_host_port
from pyswarm.client.lookups import manager_address
from tests.e2e.beside_swarm import facts
from tests.e2e.beside_swarm.facts import WEB, Facts, Observer
from tests.e2e.beside_swarm.sides import Both, Side
from tests.support.lab.cluster import SERVE
from tests.support.spec_edges.samples import REGISTRY
from tests.support.waiting import wait_for

_SETUP_SECONDS = 180
_REACTION_SECONDS = 35
"""Swarm replaces a lost node's tasks after up to 22 s, and pyswarm's grace period ends after 23 s."""
_REPLICAS = 6
_IDLE = "trap 'exit 0' TERM; sleep 9999 & wait"


@dataclass(frozen=True)
class Event:
    name: str
    observe: Observer = facts.of_servers
    reaction: float = _REACTION_SECONDS
    """The seconds before the first look. Until then, the sides may agree only because neither has reacted."""


@dataclass(frozen=True)
class Scenario:
    managers: int
    workers: int
    events: Callable[[Both], Iterator[Event]]


def lost_worker(both: Both) -> Iterator[Event]:
    _deploy_servers(both, single_on="w2")
    yield Event("servers are deployed", reaction=0)
    both.power_off("w2")
    yield Event("a worker is lost")
    both.power_on("w2")
    yield Event("the worker returns")


def cut_links(both: Both) -> Iterator[Event]:
    _deploy_servers(both, single_on="w2")
    with both.cut_link("w1", "w2"):
        yield Event("two workers are cut apart")
    yield Event("the workers' link returns", reaction=0)
    with both.cut_link("m1", "w2"):
        yield Event("a worker is cut from the manager")
    yield Event("the manager's link returns")


def lost_only_manager(both: Both) -> Iterator[Event]:
    _deploy_servers(both, single_on="w1")
    both.power_off("m1")
    yield Event("the only manager is lost")
    both.power_off("w2")
    yield Event("a worker is lost without a leader")
    both.power_on("m1")
    yield Event("the only manager returns")


def lost_quorum(both: Both) -> Iterator[Event]:
    _deploy_servers(both, single_on="m1")
    both.power_off("m1")
    yield Event("the leader is lost")
    # The replacements have gone to any node, on each side. Losing one of these nodes would compare two chances.
    for side in both:
        side.docker("service rm app single")
        side.services = [WEB]
    both.power_off("m2")
    yield Event("the quorum is lost")
    both.power_on("m1", "m2")
    yield Event("the quorum returns")


def scarce_room(both: Both) -> Iterator[Event]:
    """Three services with two replicas fill two workers."""
    flags = f"--replicas 2 --reserve-cpu {0.3 * len(os.sched_getaffinity(0)):.1f} --constraint node.role==worker"
    for side in both:
        for service in ("a", "b", "c"):
            side.create(service, flags, _IDLE)
            _wait_running(side, service, 2)
    both.power_off("w1", "w2")
    yield Event("two full workers are lost", facts.of_nodes)
    both.power_on("w1")
    yield Event("one of two full workers returns", facts.of_shares)
    both.power_on("w2")
    yield Event("both full workers are back", facts.of_shares)


def prunes(both: Both) -> Iterator[Event]:
    """The engine's own socket gets the prunes, as from a cron job of the host."""
    _deploy_web(both)
    for side in both:
        flags, script = facts.counting(side, "periodic")
        side.create("periodic", f"--restart-delay 20s {flags}", script)
        side.services.remove("periodic")  # its containers run only for a moment
    for side in both:
        wait_for("the first run", lambda side=side: facts.runs(side, "periodic"), _SETUP_SECONDS)
    before = {side.name: facts.runs(side, "periodic") for side in both}
    for _ in range(8):
        time.sleep(8)
        both.host("m1").run("docker", "system", "prune", "--force", "--volumes")
    has_run = {side.name: facts.runs(side, "periodic") > before[side.name] for side in both}
    yield Event("prunes during a restart delay", lambda side: {"the task": _ran(has_run[side.name])}, reaction=0)
    both.docker("service rm periodic")
    yield Event("prunes beside a server", reaction=0)
    for side in both:
        side.docker("network create --driver overlay unused")
        side.docker("system prune --force")
    yield Event("a prune of the cluster", _networks, reaction=0)


def renewed_logins(both: Both) -> Iterator[Event]:
    """`paused` has one broken replica, `updated` has a version to roll back to, and `job` has run."""
    for side in both:
        _log_in(side, "first")
        flags = "--with-registry-auth --container-label version=1"
        side.create(
            "paused", f"{flags} --replicas {_REPLICAS} --restart-condition none", f'[ "$BROKEN" ] && exit 1; {_IDLE}'
        )
        side.create("updated", flags, _IDLE)
        mount, script = facts.counting(side, "job")
        side.create("job", f"{flags} --mode replicated-job {mount}", script)
        _wait_running(side, "paused", _REPLICAS)
        _wait_running(side, "updated", 1)
        # Without the delay, Swarm may replace the next task before it hears of the failure.
        side.update(
            "paused", "--container-label-add version=2 --env-add BROKEN=1 --update-delay 9s --update-monitor 1m"
        )
        side.update("updated", "--container-label-add version=2")
    yield Event("an update fails", _after_logins, reaction=20)
    for password in ("second", "third", "fourth"):
        for side in both:
            _log_in(side, password)
            for service in side.services:
                side.update(service, "--with-registry-auth")
        time.sleep(10)
    yield Event("logins are renewed", _after_logins, reaction=10)
    both.docker("service rollback --detach updated")
    yield Event("a rollback after new logins", lambda side: facts.of_versions(side, "updated"), reaction=10)


def other_ip_version(both: Both) -> Iterator[Event]:
    """The worker of a cluster with IPv4 leaves, loses its IPv4 address, and joins again over IPv6."""
    manager, worker = both.host("m1"), both.host("w1")
    for side in both:
        side.docker("swarm leave", on=worker)
        side.docker("node rm --force w1")
    _deploy_web(both, hosts=1)
    manager.run("ip", "address", "add", "fd00:7::11/64", "dev", "eth0", "nodad")
    worker.run("ip", "address", "add", "fd00:7::12/64", "dev", "eth0", "nodad")
    worker.run("ip", "-4", "address", "flush", "dev", "eth0")
    ports = {"swarm": 2377, "pyswarm": parse_host_port(manager_address(both.pyswarm.cluster.api("m1"))).port}
    joined = {}
    for side in both:
        token = side.docker("swarm join-token --quiet worker")
        joined[side.name] = side.ask(f"swarm join --token {token} [fd00:7::11]:{ports[side.name]}", on=worker)
    yield Event(
        "a worker with only IPv6 joins",
        lambda side: {"the join": "is refused" if joined[side.name] is None else "succeeds"},
        reaction=15,
    )
    for side in both:
        manager.run("docker", "kill", *(container["Id"] for container in side.containers(WEB, manager)))
    yield Event(
        "a task ends after that join",
        lambda side: {f"containers of {WEB} on the manager": str(len(side.containers(WEB, manager)))},
        reaction=10,
    )


SCENARIOS = (
    Scenario(managers=1, workers=2, events=lost_only_manager),
    Scenario(managers=1, workers=0, events=renewed_logins),
    Scenario(managers=1, workers=1, events=other_ip_version),
    Scenario(managers=3, workers=0, events=lost_quorum),
    Scenario(managers=1, workers=2, events=cut_links),
    Scenario(managers=1, workers=2, events=lost_worker),
    Scenario(managers=1, workers=2, events=scarce_room),
    Scenario(managers=1, workers=0, events=prunes),
)


def _deploy_web(both: Both, hosts: int = 0) -> None:
    for side in both:
        side.create(WEB, f"--mode global --publish mode=host,target=80,published={side.port}", SERVE)
    for side in both:
        _wait_running(side, WEB, hosts or len(side.hosts))
        side.remember_containers()


def _deploy_servers(both: Both, single_on: str) -> None:
    """Give each node a task of `web` and of `app`. `single` has one task, which may later move to any node."""
    _deploy_web(both)
    for side in both:
        others = [host.name for host in side.hosts if host.name != single_on]
        side.create("app", f"--replicas {len(side.hosts)}", SERVE)
        _wait_running(side, "app", len(side.hosts))
        for name in others:
            side.docker(f"node update --availability pause {name}")
        side.create("single", "", SERVE)
        _wait_running(side, "single", 1)
        for name in others:
            side.docker(f"node update --availability active {name}")
        side.remember_containers()


def _wait_running(side: Side, service: str, count: int) -> None:
    what = f"{count} containers of {service} run in {side.name}"
    wait_for(what, lambda: len(side.containers(service)) == count, _SETUP_SECONDS)


def _log_in(side: Side, password: str) -> None:
    """Store a login for the `docker` command. No registry has to accept it, because the hosts have the image."""
    login = {"auth": b64encode(f"user:{password}".encode()).decode()}
    file = side.managers[0].path("/etc/docker/client/config.json")
    file.parent.mkdir(exist_ok=True)
    file.write_text(json.dumps({"auths": {REGISTRY: login}}))


def _after_logins(side: Side) -> Facts:
    """Return the facts of `renewed_logins`. How many good replicas a side loses is a matter of chance."""
    has_all = len(side.containers("paused")) == _REPLICAS - 1
    return {
        **facts.of_update(side, "paused"),
        "good replicas of paused": "all remain" if has_all else "some are lost",
        **facts.of_update(side, "updated"),
        **facts.of_versions(side, "updated"),
        "runs of job": str(facts.runs(side, "job")),
    }


def _networks(side: Side) -> Facts:
    names = side.docker("network ls --filter scope=swarm --format {{.Name}}").split()
    return {"networks": ", ".join(sorted(names))}


def _ran(has_run: bool) -> str:
    return "runs" if has_run else "never runs"
