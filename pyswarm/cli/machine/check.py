"""`pyswarm check`: show what this machine lacks for a cluster."""

import os
from contextlib import suppress
from pathlib import Path
from typing import cast
lazy import asyncio

import click

from core.errors import FailedPrecondition, PyswarmError
from core.executors import DOCKER, NATIVE, executor_of
from core.ports import DATA_PATH_PORT
from pyswarm.cli.output.printing import Listing, print_listing, print_text
from pyswarm.cli.output.template import Row
from pyswarm.cli.parsing.commands import command
from pyswarm.cli.parsing.options import Choice, IntRange, format_option
from pyswarm.client.connection import Client
from pyswarm.common import api
lazy from core.docker import engine_swarm
lazy from core.host_port import parse_host_port
lazy from pyswarm.daemon.node.engine import engine_info
lazy from pyswarm.daemon.node.executor_choice import stored_executor
lazy from pyswarm.daemon.node.state import DEFAULT_STATE_DIR, NODE_FILE
lazy from pyswarm.tools.check.findings import (
    RELAY,
    STOPPED_DAEMON,
    TUNNEL,
    Finding,
    Port,
    Status,
    has_other_nodes,
    manager_ports,
    node_findings,
    node_ports,
    swarm_findings,
)
lazy from pyswarm.tools.check.machine import container_finding, encryption_findings, quick_findings, slow_findings
lazy from pyswarm.tools.check.peer import peer_findings

_FINDINGS = Listing(
    headings={"Check": "CHECK", "Status": "STATUS", "Details": "DETAILS"},
    raw={"check": "Check", "status": "Status", "details": "Details"},
)


@command("check", "Check whether this machine can join a cluster, and print the commands that fix what is wrong.")
@click.argument("remote", metavar="[HOST[:PORT]]", default="")
@click.option("--state-dir", type=click.Path(path_type=Path), default="/var/lib/pyswarm", show_default=True)
@click.option(
    "--executor",
    type=Choice([DOCKER, NATIVE]),
    help="Check what this executor needs (default: that of this machine's daemon, or else docker).",
)
@click.option("--engine", default="unix:///var/run/docker.sock", show_default=True, help="The Docker Engine's socket.")
@click.option(
    "--data-path-port",
    type=IntRange(1024, 49151),
    help="The cluster's UDP port for the packets of plain networks (default: that of this node's cluster, or else "
    "the one that `init` would choose).",
)
@click.option(
    "--encrypt-networks/--no-encrypt-networks",
    default=None,
    help="Require what encrypted networks need: WireGuard, and its UDP port 7948 instead of the data path port "
    "(default: as in this node's cluster, or else unless --data-path-port is given).",
)
@format_option
@click.pass_obj
def check(
    client: Client,
    remote: str,
    state_dir: Path,
    executor: str | None,
    engine: str,
    data_path_port: int | None,
    encrypt_networks: bool | None,
    template: str,
) -> int:
    """Return the exit code: 1 if a finding is an error, else 0."""
    if os.geteuid() != 0:
        raise FailedPrecondition("only root can see the firewall and the processes that use ports: run this as root")
    daemon, failure = _daemon_info(client, state_dir)
    membership = daemon["Swarm"] if daemon else {}
    encrypts = encrypt_networks
    if encrypts is None:
        encrypts = membership["DataPath"].get("IsEncrypted", False) if "DataPath" in membership else not data_path_port
    present = executor_of(daemon) if daemon else stored_executor(state_dir)
    executor = executor or present
    url = engine if executor == DOCKER else None
    found = asyncio.run(_findings(remote, state_dir, url, data_path_port, membership, encrypts))
    if daemon and executor == present:
        found += list(node_findings(daemon, found))
    elif failure:
        found.append(failure)
    rows = [Row(Check=name, Status=status.value, Details=details) for name, status, details in found]
    print_listing(_FINDINGS, rows, template, quiet=False)
    return int(any(finding.status is Status.ERROR for finding in found))


def _daemon_info(client: Client, state_dir: Path) -> tuple[api.Info | None, Finding | None]:
    """Return the daemon's response to GET /info, or else a finding if a daemon should have responded."""
    try:
        info = client.get("/info") if client.is_up() else None
    except PyswarmError as error:
        return None, Finding("node", Status.UNKNOWN, error.message)
    if not info and os.path.exists(state_dir / NODE_FILE):
        return None, STOPPED_DAEMON
    return info, None


async def _findings(
    remote: str,
    state_dir: Path,
    engine: str | None,
    data_path_port: int | None,
    membership: api.SwarmInfo,
    encrypts: bool,
) -> list[Finding]:
    """Check this machine. If `remote` is given, also check the connection to that node.

    `engine` is None for the native executor. `membership` is the field Swarm of the daemon's response to GET /info.
    Raises InvalidArgument if `remote` is not an address.
    """
    # The engine starts programs for this response, which wait for the disk after an installation.
    info = cast(api.Info, {} if engine is None else await engine_info(engine, seconds=30))
    manager_port, udp_port = node_ports(membership, engine_swarm.default_ports(info))
    peer = parse_host_port(remote, manager_port) if remote else None
    data_path = TUNNEL if encrypts else Port("UDP", data_path_port or udp_port)
    ports = [*manager_ports(manager_port), RELAY, data_path]

    has_peers = peer is not None or has_other_nodes(membership)
    found = list(quick_findings(None if engine is None else info, state_dir, ports, has_peers))
    if engine and info:
        found.append(await container_finding(engine))
    found += swarm_findings(info, ports)
    found += slow_findings(state_dir)
    found += encryption_findings(encrypts)
    if peer is not None:
        found += [finding async for finding in peer_findings(peer, data_path)]
    return found


def warn_about_machine(client: Client, data_path_port: int = 0, encrypts: bool = True) -> None:
    """Warn the user about problems of this machine, before it enters a cluster.

    Do nothing if the machine is in a cluster already, or if this process is not root.

    `data_path_port` is the UDP port of plain networks, 0 for the default port.
    """
    if os.geteuid() != 0:
        return
    with suppress(PyswarmError, OSError):  # `init` and `join` also work without the warnings
        engine = client.get("/info")
        if engine["Swarm"]["LocalNodeState"] != "inactive":
            return
        plain = Port("UDP", data_path_port or engine["Swarm"].get("DataPathPort", DATA_PATH_PORT))
        ports = (RELAY, TUNNEL if encrypts else plain)
        info = engine if engine.get("ID") else {}
        docker = info if executor_of(engine) == DOCKER else None
        for finding in quick_findings(docker, DEFAULT_STATE_DIR, ports, has_peers=False):
            if finding.status is not Status.OK:
                print_text(f"WARNING: {finding.details}", err=True)
