"""`node upgrade`: brings the client's version to the nodes through SSH, one at a time."""

import io
import time
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import ExitStack, contextmanager, redirect_stdout
from dataclasses import dataclass
from functools import partial
from importlib.metadata import version as installed_version
from pathlib import Path

import click

from core.clock import SECOND
from core.errors import FailedPrecondition, PyswarmError
from core.settings import quorum
from core.settings.routes import ROUTER_NAME
from core.settings.volumes import Policy
from core.versions import FORMER_AVAILABILITY, FORMER_HEARTBEAT, order_of
from pyswarm.cli.cluster.options import packages_option
from pyswarm.cli.node.change import read_node, update_node, wait_until_empty
from pyswarm.cli.node.logins import Logins, hostname
from pyswarm.cli.output.printing import confirm, print_text
from pyswarm.cli.parsing.commands import command
from pyswarm.cli.parsing.options import DURATION
from pyswarm.cli.service.rebalance import rebalance
from pyswarm.client.connection import ApiPath, Client
from pyswarm.client.errors import OperationFailed
from pyswarm.client.hazards import hazards_of
from pyswarm.client.hosts.install import check_upgradable, package_for, read_package
from pyswarm.client.hosts.node_host import NodeHost
from pyswarm.client.paths import stored_paths
from pyswarm.client.retry import wait_until
from pyswarm.client.ssh.address import parse_address
from pyswarm.client.volumes import volumes_on
from pyswarm.common import api

_SLOW_HEARTBEAT = 20 * SECOND
"""The managers then do not take a daemon's restart for the loss of its node, and replace no task."""
_STABLE_POLLS = 3
_HOW_TO_NAME = (
    "Give its address once, as in `pyswarm node upgrade USER@HOST`. To skip it, give those of the other nodes."
)


@command(
    "upgrade",
    "Bring this command's version of pyswarm to the nodes through SSH, one at a time, managers first. Containers keep "
    "running. It stops at the first node that does not become healthy, and can be repeated. Without HOST, it takes all "
    "nodes, at the addresses of `init --ssh` and `node add`, or else at those that they advertise.",
)
@click.argument("hosts", metavar="[[USER@]HOST[:PORT]...]", nargs=-1)
@click.option(
    "--reboot", is_flag=True, help="Also drain, reboot and reactivate each node, even if it has this version."
)
@click.option(
    "--reboot-delay",
    type=DURATION,
    default="1m",
    help="The least time between a drain and its reboot, in which a load balancer notices the drain. "
    "Only for several nodes with routes (default 1m).",
)
@packages_option
@click.option("-y", "--yes", is_flag=True, help="Do not ask for confirmation before reboots.")
@click.pass_context
def upgrade(
    ctx: click.Context,
    /,
    hosts: tuple[str, ...],
    reboot: bool,
    reboot_delay: int,
    packages: tuple[Path, ...],
    yes: bool,
) -> None:
    client: Client = ctx.obj
    client.accept_older_daemon()
    contents = list(map(read_package, packages))
    addresses = list(map(parse_address, hosts))
    if reboot and not client.is_remote:
        raise click.UsageError("--reboot would end this command: run it on another machine, with a context or --host")
    run = _Upgrade(ctx, client, installed_version("pyswarm-orchestrator"), contents, reboot, reboot_delay / SECOND)
    with ExitStack() as stack:
        logins = Logins(client, stack)
        nodes = client.get("/nodes")
        named = [logins.node_at(address, nodes) for address in addresses]
        by_id = {node["ID"]: node for node in named or nodes}  # two addresses may lead to one node
        chosen = sorted(by_id.values(), key=_order)
        steps = [run.prepare(node, logins.host_of(node, _HOW_TO_NAME)) for node in chosen]
        if reboot:
            _confirm_reboot(client, [step.node for step in steps], yes)
        with _slow_heartbeat(client, any(step.is_outdated for step in steps)):
            for step in steps:
                run.apply(step)
    print_text(f"{'These' if len(chosen) < len(nodes) else 'All'} nodes run pyswarm {run.version}.")


def _confirm_reboot(client: Client, nodes: Sequence[api.Node], yes: bool) -> None:
    """Print the outages that the reboots cause. Without `yes`, ask, and raise ClickException if the user declines."""
    warning = "\n".join(line for node in nodes for line in _outages(client, node))
    print_text(warning or "No service has its data on these nodes.")
    names = ", ".join(map(hostname, nodes))
    if not yes and not confirm(f"These nodes will be rebooted: {names}."):
        raise click.ClickException("nothing was changed. To reboot without this question, add --yes")


def _order(node: api.Node) -> tuple[bool, bool, bool, str]:
    """Put first a node that is out of order, as after a failed upgrade. The leader comes last of the managers."""
    manager = node.get("ManagerStatus")
    is_healthy = not _why_not_ready(node) and FORMER_AVAILABILITY not in (node["Spec"].get("Labels") or {})
    return is_healthy, manager is None, bool(manager and manager.get("Leader")), hostname(node)


def _why_not_ready(node: api.Node) -> str:
    if (state := node["Status"]["State"]) != "ready":
        return f"{hostname(node)} is {state}"
    is_reachable = (node.get("ManagerStatus") or {}).get("Reachability", "reachable") == "reachable"
    return "" if is_reachable else f"the manager {hostname(node)} cannot be reached"


def _outages(client: Client, node: api.Node) -> Iterator[str]:
    """Describe the services that wait for the node during its reboot. Refuse if one would start without its data."""
    name = hostname(node)
    specs = [service["Spec"] for service in client.get("/services")]
    with_quorum = {spec["Name"] for spec in specs if quorum.FAMILY.valid(spec.get("Labels") or {})}
    for volume in (item for item in volumes_on(client, node["ID"]) if item["Services"]):
        if not Policy(volume["Placement"]).waits:
            raise FailedPrecondition(
                f"during the reboot of {name}, {', '.join(volume['Services'])} would start elsewhere without the data "
                f"of volume {volume['Name']}. First run `pyswarm volume update --placement pin {volume['Name']}`"
            )
        effect = "One member less" if with_quorum.issuperset(volume["Services"]) else "Down"
        yield f"{effect} during the reboot of {name}: {', '.join(volume['Services'])} (volume {volume['Name']})"
    for path in (item for item in stored_paths(client) or () if item["NodeID"] == node["ID"] and item["Services"]):
        yield f"Down during the reboot of {name}: {', '.join(path['Services'])} (path {path['Path']})"


@contextmanager
def _slow_heartbeat(client: Client, is_needed: bool) -> Iterator[None]:
    """Raise the heartbeat period during the block. At the end, also undo what an interrupted command has left."""

    def change(is_slow: bool) -> str:
        cluster = client.get("/swarm")
        spec = cluster["Spec"]
        labels, period = dict(spec.get("Labels") or {}), spec["Dispatcher"]["HeartbeatPeriod"]
        if is_slow != (FORMER_HEARTBEAT in labels):
            former = labels.pop(FORMER_HEARTBEAT, "")
            spec["Labels"] = {**labels, FORMER_HEARTBEAT: str(period)} if is_slow else labels
            spec["Dispatcher"]["HeartbeatPeriod"] = max(period, _SLOW_HEARTBEAT) if is_slow else int(former)
            client.post("/swarm/update", spec, {"version": cluster["Version"]["Index"]})
        return ""

    wait_until("the heartbeat period cannot be set", partial(change, is_needed), timeout=30)
    try:
        yield
    finally:
        try:
            wait_until("the heartbeat period is still raised", partial(change, False), timeout=30)
        except OperationFailed as error:
            print_text(f"WARNING: {error.message}. The next `pyswarm node upgrade` sets it back.", err=True)


@dataclass(frozen=True)
class _Step:
    node: api.Node
    host: NodeHost
    running: str
    is_outdated: bool
    package: bytes | None = None


@dataclass(frozen=True)
class _Upgrade:
    ctx: click.Context
    client: Client
    version: str
    packages: Sequence[bytes]
    reboots: bool
    reboot_delay: float
    """In seconds."""

    def prepare(self, node: api.Node, host: NodeHost) -> _Step:
        """Change nothing. Raises PyswarmError if the node cannot be upgraded."""
        running = host.version()
        if order_of(running) > order_of(self.version):
            raise FailedPrecondition(
                f"{hostname(node)} runs pyswarm {running}, which is newer than this command's {self.version}, and a "
                "node cannot return to an older version: upgrade this command first"
            )
        if running == self.version:
            return _Step(node, host, running, is_outdated=False)
        package = package_for(host.shell, self.packages)
        check_upgradable(host.shell, package, self.version)
        return _Step(node, host, running, is_outdated=True, package=package)

    def apply(self, step: _Step) -> None:
        name = hostname(step.node)
        try:
            self._apply(step, lambda text: print_text(f"{name}: {text}", err=True))
        except PyswarmError as error:
            raise OperationFailed(
                f"{error.message}\nThe upgrade has stopped at {name}, and the later nodes are unchanged. See "
                f"`{step.host.address.ssh_command} journalctl -u pyswarm` and `pyswarm explain`. "
                "Then run this command again." + f" Until then, {name} may stay drained." * self.reboots
            ) from None

    def _apply(self, step: _Step, report: Callable[[str], None]) -> None:
        node_id, host, complete = step.node["ID"], step.host, _complete_services(self.client)
        if step.is_outdated or self.reboots:
            wait_until("the other managers are not all healthy", partial(self._why_no_quorum, step.node), timeout=30)
        if step.is_outdated:
            report(f"upgrading from {step.running or 'an unknown version'} to {self.version}")
            key = self._unlock_key()
            host.upgrade(step.package)
            self._wait_for(step, key)
        if self.reboots:
            wait_until("the node cannot be drained", partial(self._why_no_drain, node_id), timeout=60)
            report("draining")
            key = self._unlock_key()
            update_node(self.client, node_id, _drain)
            drained_at = time.monotonic()
            wait_until_empty(self.client, node_id, report)
            self._wait_for_balancers(drained_at, report)
            report("rebooting")
            host.reboot()
            self._wait_for(step, key)
        if not (step.is_outdated or self.reboots):
            self._wait_for(step, self._unlock_key(), stable=1)
        was_drained = update_node(self.client, node_id, _reactivate)
        wait_until("not all services are back", partial(self._why_incomplete, complete))
        if was_drained and (spread := [name for name, replicas in complete.items() if replicas > 1]):
            report("rebalancing")  # else the next drain could stop all tasks of a service at once
            try:
                with redirect_stdout(io.StringIO()):
                    self.ctx.invoke(rebalance, services=tuple(spread), max_unavailable=1, quiet=True)
            except OperationFailed as error:  # a full node must not end the upgrade
                report(error.message)
                wait_until("not all services are back", partial(self._why_incomplete, complete))
        report("healthy" if step.is_outdated or was_drained else f"has {self.version} already")

    def _wait_for_balancers(self, drained_at: float, report: Callable[[str], None]) -> None:
        has_routes = any(service["Spec"]["Name"] == ROUTER_NAME for service in self.client.get("/services"))
        has_other_nodes = len(self.client.get("/nodes")) > 1
        remaining = drained_at + self.reboot_delay - time.monotonic()
        if has_routes and has_other_nodes and remaining > 0:
            report(f"waiting {remaining:.0f} s for load balancers to notice the drain (--reboot-delay)")
            time.sleep(remaining)

    def _unlock_key(self) -> str:
        return self.client.get(ApiPath[api.UnlockKey]("/swarm/unlockkey"))["UnlockKey"]

    def _wait_for(self, step: _Step, unlock_key: str, stable: int = _STABLE_POLLS) -> None:
        def why_not() -> str:
            if reason := step.host.why_unhealthy(self.version, "ManagerStatus" in step.node, unlock_key):
                return reason
            node = read_node(self.client, step.node["ID"])
            is_registered = node["Description"].get("PyswarmVersion", self.version) == self.version
            return _why_not_ready(node) if is_registered else "it has not connected to the leader"

        wait_until(f"{hostname(step.node)} is not healthy", why_not, stable=stable)

    def _why_no_quorum(self, node: api.Node) -> str:
        """Return why the restart of a manager that works could cost the quorum."""
        managers = {item["ID"]: _why_not_ready(item) for item in self.client.get("/nodes") if "ManagerStatus" in item}
        return "" if managers.pop(node["ID"], "no manager") else next(filter(None, managers.values()), "")

    def _why_no_drain(self, node_id: str) -> str:
        """Return why a service needs its member on the node, as while another one recovers from the last reboot."""
        node = read_node(self.client, node_id)
        _drain(node)
        hazards = hazards_of(self.client, {"UpdatedNode": node_id, "NodeSpec": node["Spec"]})
        return next((hazard["Message"] for hazard in hazards if hazard["Refusal"]), "")

    def _why_incomplete(self, before: Collection[str]) -> str:
        present = {service["Spec"]["Name"] for service in self.client.get("/services")}
        missing = sorted(present.intersection(before) - _complete_services(self.client).keys())
        return f"{', '.join(missing)} had all tasks before" if missing else ""


def _complete_services(client: Client) -> dict[str, int]:
    """Return the replicas of the services that have all their tasks, by name; 0 for global ones. Jobs are left out."""
    found = {}
    for service in client.get("/services", {"status": True}):
        mode, counts = service["Spec"]["Mode"], service["ServiceStatus"]
        if mode.keys() & {"Replicated", "Global"} and counts["RunningTasks"] >= counts["DesiredTasks"]:
            found[service["Spec"]["Name"]] = counts["DesiredTasks"] if "Replicated" in mode else 0
    return found


def _drain(node: api.Node) -> bool:
    spec = node["Spec"]
    spec["Labels"] = {FORMER_AVAILABILITY: spec["Availability"], **(spec.get("Labels") or {})}
    spec["Availability"] = "drain"
    return True


def _reactivate(node: api.Node) -> bool:
    if former := (node["Spec"].get("Labels") or {}).pop(FORMER_AVAILABILITY, ""):
        node["Spec"]["Availability"] = former
    return bool(former)
