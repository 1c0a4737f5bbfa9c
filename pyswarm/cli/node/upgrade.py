"""`node upgrade`: installs the client's version on the nodes through SSH, and then restarts their daemons."""

import time
from collections.abc import Callable, Collection, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from importlib.metadata import version as installed_version
from itertools import batched
from pathlib import Path

import click

from core.clock import SECOND
from core.errors import FailedPrecondition, PyswarmError
from core.model.tunnels import DECLINING_LABEL
from core.settings.volumes import BACKUP
from core.versions import FORMER_AVAILABILITY, FORMER_HEARTBEAT, order_of
from pyswarm.cli.cluster.encryption import convert_networks
from pyswarm.cli.cluster.options import packages_option
from pyswarm.cli.node.health import complete_services, unlock_key_of, wait_for_services, why_not_registered
from pyswarm.cli.node.logins import Logins, hostname
from pyswarm.cli.node.reboot import Reboots, confirm_reboots, reboot_order
from pyswarm.cli.output.printing import print_text
from pyswarm.cli.parsing.commands import command
from pyswarm.cli.parsing.options import DURATION
from pyswarm.client.connection import Client, path_to
from pyswarm.client.errors import ApiError, OperationFailed
from pyswarm.client.hosts.install import check_upgradable, package_for, read_package
from pyswarm.client.hosts.node_host import NodeHost
from pyswarm.client.retry import wait_until
from pyswarm.client.ssh.address import parse_address
from pyswarm.client.volumes import VOLUMES
from pyswarm.common import api

_SLOW_HEARTBEAT = 20 * SECOND
"""The managers then do not take a daemon's restart for the loss of its node, and replace no task."""
_BATCH = 10
"""So many nodes install or restart at the same time."""
_HOW_TO_NAME = (
    "Give its address once, as in `pyswarm node upgrade USER@HOST`. To skip it, give those of the other nodes."
)


@command(
    "upgrade",
    "Bring this command's version of pyswarm to the nodes through SSH. It checks all nodes, installs on all, and then "
    "restarts their daemons, managers first. Containers keep running. It stops at the first node that does not become "
    "healthy, and can be repeated. Without HOST, it takes all nodes, at the addresses of `init --ssh` and `node add`, "
    "or else at those that they advertise.",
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
@click.option(
    "--no-encrypt-networks", is_flag=True, help="Keep plain networks. Otherwise the upgrade ends by encrypting them."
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
    no_encrypt_networks: bool,
    packages: tuple[Path, ...],
    yes: bool,
) -> None:
    own_client: Client = ctx.obj
    own_client.accept_older_daemon()
    contents = list(map(read_package, packages))
    addresses = list(map(parse_address, hosts))
    if reboot and not own_client.is_remote:
        raise click.UsageError("--reboot would end this command: run it on another machine, with a context or --host")
    version = installed_version("pyswarm-orchestrator")
    with ExitStack() as stack:
        logins = Logins(own_client, stack)
        client = logins.working_manager()
        nodes = client.get("/nodes")
        named = [logins.node_at(address, nodes) for address in addresses]
        chosen = {node["ID"]: node for node in named or nodes}  # two addresses may lead to one node
        _check_majority(nodes, chosen, version)
        by_name = sorted(chosen.values(), key=hostname)
        targets = [_check(node, logins.host_of(node, _HOW_TO_NAME), version, contents) for node in by_name]
        if reboot:
            confirm_reboots(client, by_name, yes)

        if no_encrypt_networks:
            decline_encryption(client, by_name[0]["ID"])
        _install(targets, version)
        client = _restart(targets, version, logins)
        if any(target.is_manager and target.running != version for target in targets):
            report_covered_volumes(client)

        reboots = Reboots(ctx, client, version, reboot_delay / SECOND)
        _finish_reboots(targets, reboots, reboots_all=reboot)
        _finish_encryption(logins.working_manager(), version)
    print_text(f"{'These' if len(chosen) < len(nodes) else 'All'} nodes run pyswarm {version}.")
    if left_out := _left_outdated(nodes, chosen, version):
        print_text(f"Still to upgrade: {', '.join(left_out)}. While such a node is up, most deployments wait for it.")


def report_covered_volumes(client: Client) -> None:
    """Name the volumes that have backups only by the cluster's plan."""
    planned = (volume for volume in client.get(VOLUMES) if "Backup" in volume and volume["Backup"]["Every"])
    if names := sorted(volume["Name"] for volume in planned if BACKUP not in volume["Labels"]):
        advice = "To leave one out, run `pyswarm volume update --backup off NAME`."
        print_text(f"The cluster's backup plan covers these volumes: {', '.join(names)}. {advice}", err=True)


@dataclass(frozen=True)
class _Target:
    node: api.Node
    host: NodeHost
    running: str
    """The version of the daemon; empty if it does not respond."""
    package: bytes | None = None

    @property
    def is_manager(self) -> bool:
        return "ManagerStatus" in self.node

    def report(self, text: str) -> None:
        print_text(f"{hostname(self.node)}: {text}", err=True)


def _check_majority(nodes: Sequence[api.Node], chosen_ids: Collection[str], version: str) -> None:
    """Raise FailedPrecondition unless most managers will have the version. Until they have, all changes wait."""
    managers = [node for node in nodes if "ManagerStatus" in node]
    outdated = _left_outdated(managers, chosen_ids, version)
    lacking = len(outdated) - (len(managers) - 1) // 2
    if lacking > 0:
        raise FailedPrecondition(
            "most managers must be upgraded first or together with these nodes: "
            f"also name at least {lacking} of {', '.join(outdated)}. Nothing was changed."
        )


def _left_outdated(nodes: Sequence[api.Node], chosen_ids: Collection[str], version: str) -> list[str]:
    """Return the names of the nodes that will not have the version."""
    others = [node for node in nodes if node["ID"] not in chosen_ids]
    return sorted(hostname(node) for node in others if node["Description"].get("PyswarmVersion") != version)


def _check(node: api.Node, host: NodeHost, version: str, packages: Sequence[bytes]) -> _Target:
    """Change nothing. Raises PyswarmError if the node cannot be upgraded."""
    running = host.version()
    if order_of(running) > order_of(version):
        raise FailedPrecondition(
            f"{hostname(node)} runs pyswarm {running}, which is newer than this command's {version}, and a "
            "node cannot return to an older version: upgrade this command first"
        )
    if running == version:
        return _Target(node, host, running)
    try:
        package = package_for(host.shell, packages)
        check_upgradable(host.shell, package, version)
    except PyswarmError as error:
        raise FailedPrecondition(
            f"{error.message}\n{hostname(node)} cannot be upgraded. Nothing was changed."
        ) from None
    return _Target(node, host, running, package)


def _install(targets: Sequence[_Target], version: str) -> None:
    """Install the version, and let the daemons run on."""

    def install(target: _Target) -> None:
        target.report(f"installing {version} over {target.running or 'an unknown version'}")
        with _stopping_at(target, "No daemon was restarted."):
            target.host.install(target.package)

    outdated = [target for target in targets if target.running != version]
    # After a failure, a manager with the new files would begin the upgrade at its next restart. So managers come last.
    _at_the_same_time(install, [target for target in outdated if not target.is_manager])
    _at_the_same_time(install, [target for target in outdated if target.is_manager])


def _restart(targets: Sequence[_Target], version: str, logins: Logins) -> Client:
    """Restart the outdated daemons, and wait until all is healthy. Return the client of a manager that works now."""
    client = logins.working_manager()
    unlock_key, complete = unlock_key_of(client), complete_services(client)

    def restart(target: _Target) -> None:
        with _stopping_at(target, "Containers keep running, but changes may wait until the upgrade is complete."):
            if target.running == version:
                target.report(f"has {version} already")
            else:
                target.report("restarting the daemon")
                target.host.restart()
            why_unhealthy = partial(target.host.why_unhealthy, version, target.is_manager, unlock_key)
            wait_until(f"{hostname(target.node)} is not healthy", why_unhealthy)

    managers = sorted((target for target in targets if target.is_manager), key=lambda target: target.running != version)
    workers = [target for target in targets if not target.is_manager]
    with _slow_heartbeat(logins, is_needed=any(target.running != version for target in targets)):
        # If the version does not start on the first manager, the others go on with theirs.
        _at_the_same_time(restart, managers[:1])
        _at_the_same_time(restart, managers[1:])
        _at_the_same_time(restart, workers)
        client = logins.working_manager()
        _at_the_same_time(partial(_wait_for_session, client=client, version=version, unlock_key=unlock_key), targets)
    wait_for_services(client, complete)
    return client


def _wait_for_session(target: _Target, client: Client, version: str, unlock_key: str) -> None:
    def why_not() -> str:
        reason = why_not_registered(client, target.node["ID"], version)
        # The host knows the cause, and a manager that has restarted once more needs the key again.
        return reason and (target.host.why_unhealthy(version, target.is_manager, unlock_key) or reason)

    with _stopping_at(target, "Updates may wait for it."):
        wait_until(f"{hostname(target.node)} is not healthy", why_not)


def _finish_reboots(targets: Sequence[_Target], reboots: Reboots, reboots_all: bool) -> None:
    """Reboot the nodes, or else only undo the drain that an interrupted command has left."""
    nodes = {node["ID"]: node for node in reboots.client.get("/nodes")}  # the leader may have changed
    for target in sorted(targets, key=lambda target: reboot_order(nodes.get(target.node["ID"], target.node))):
        with _stopping_at(target, "It may stay drained, and the later nodes were not rebooted."):
            if reboots_all:
                reboots.reboot(target.node, target.host, target.report)
            elif FORMER_AVAILABILITY in (target.node["Spec"].get("Labels") or {}):
                reboots.reactivate(target.node["ID"], complete_services(reboots.client), target.report)


def decline_encryption(client: Client, node_id: str) -> None:
    """Give the node the label that keeps the networks plain. Raises FailedPrecondition if they are encrypted."""
    encrypts = client.get("/swarm")["Spec"].get("EncryptNetworks")
    if encrypts:
        raise FailedPrecondition("the networks are encrypted, which cannot be undone: leave out --no-encrypt-networks")
    node = client.get(path_to("/nodes", node_id))
    labels = node["Spec"].get("Labels") or {}
    if encrypts is None and DECLINING_LABEL not in labels:
        node["Spec"]["Labels"] = {**labels, DECLINING_LABEL: "true"}
        client.post(f"/nodes/{node_id}/update", node["Spec"], {"version": node["Version"]["Index"]})


def _finish_encryption(client: Client, version: str) -> None:
    """Follow the conversion of the networks, if it is due and all nodes can begin it. Raises PyswarmError."""
    nodes = client.get("/nodes")
    is_declined = any(DECLINING_LABEL in (node["Spec"].get("Labels") or {}) for node in nodes)
    is_complete = not _left_outdated(nodes, (), version) and all(node["Status"]["State"] == "ready" for node in nodes)
    swarm = client.get("/swarm")
    is_unfinished = "EncryptNetworks" not in swarm["Spec"] or "NetworkConversion" in swarm
    if is_unfinished and is_complete and not is_declined:
        convert_networks(client)


def _at_the_same_time(step: Callable[[_Target], None], targets: Sequence[_Target]) -> None:
    """Run the step on the targets, in batches. A failure is raised when its batch has ended."""
    for batch in batched(targets, _BATCH, strict=False):
        with ThreadPoolExecutor(_BATCH) as pool:
            results = [pool.submit(step, target) for target in batch]
        for result in results:
            result.result()


@contextmanager
def _stopping_at(target: _Target, consequence: str) -> Iterator[None]:
    """Add to an error where the upgrade has stopped, and how to go on."""
    try:
        yield
    except PyswarmError as error:
        raise OperationFailed(
            f"{error.message}\nThe upgrade has stopped at {hostname(target.node)}. {consequence} See "
            f"`{target.host.address.ssh_command} journalctl -u pyswarm`. Then run this command again."
        ) from None


@contextmanager
def _slow_heartbeat(logins: Logins, is_needed: bool) -> Iterator[None]:
    """Raise the heartbeat period during the block. At the end, also undo what an interrupted command has left."""

    def change(is_slow: bool) -> str:
        client = logins.working_manager()
        cluster = client.get("/swarm")
        spec = cluster["Spec"]
        labels, period = dict(spec.get("Labels") or {}), spec["Dispatcher"]["HeartbeatPeriod"]
        if is_slow != (FORMER_HEARTBEAT in labels):
            former = labels.pop(FORMER_HEARTBEAT, "")
            spec["Labels"] = {**labels, FORMER_HEARTBEAT: str(period)} if is_slow else labels
            spec["Dispatcher"]["HeartbeatPeriod"] = max(period, _SLOW_HEARTBEAT) if is_slow else int(former)
            client.post("/swarm/update", spec, {"version": cluster["Version"]["Index"]})
            if is_slow and period < _SLOW_HEARTBEAT:  # a node gets the later deadline only with its next heartbeat
                time.sleep(2 * period / SECOND)
        return ""

    with suppress(ApiError):  # if the upgrade has begun already, changes may wait for the very restarts
        change(is_needed)
    try:
        yield
    finally:
        try:
            wait_until("the heartbeat period is still raised", partial(change, False), timeout=30)
        except OperationFailed as error:
            print_text(f"WARNING: {error.message}. The next `pyswarm node upgrade` sets it back.", err=True)
