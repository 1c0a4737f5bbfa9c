"""`pyswarm info` and `pyswarm version`."""

import sys
from collections.abc import Iterator
lazy from importlib.metadata import version as installed_version

import click

from core.clock import SECOND
from core.settings.releases import SWARM
from core.settings.volumes import Policy
from core.units import format_duration, format_size
from pyswarm.cli.output.printing import print_lines, print_object
from pyswarm.cli.parsing.commands import Group, command
from pyswarm.cli.parsing.options import inspect_format_option
from pyswarm.client.connection import ApiPath, Client
from pyswarm.client.errors import CannotConnect
from pyswarm.client.formatting import with_own_commands
from pyswarm.common import api
from pyswarm.common.durations import duration_in_words

system = Group(
    "system",
    {
        "dial-stdio": ("pyswarm.cli.machine.dial", "dial_stdio", "Connect standard input and output to the daemon"),
        "events": ("pyswarm.cli.monitoring.events", "events", "Show events of the cluster and of this node"),
        "info": (__name__, "info", "Show this node and its cluster"),
        "start-daemon": ("pyswarm.cli.cluster.swarm", "start_own_daemon", "Start this host's daemon unless it runs"),
    },
    help="Show events and information.",
)


@command("info", "Show this node and its cluster.")
@inspect_format_option
@click.pass_obj
def info(client: Client, template: str) -> None:
    client.accept_older_daemon()
    found = client.get("/info")
    if template:
        print_object(found, template)
        return
    print_lines(_lines(found))
    print_lines(found.get("Warnings") or (), err=True)


def _lines(found: api.Info) -> Iterator[str]:
    """Yield the lines of `docker info` that are about the cluster."""
    swarm = found["Swarm"]
    yield f"Name: {found.get('Name', '')}"
    yield f"Server Version: {found.get('ServerVersion', '')}"
    yield f"Swarm: {swarm['LocalNodeState']}"
    if swarm.get("NodeID"):
        yield f" NodeID: {swarm['NodeID']}"
        yield f" Is Manager: {str(swarm['ControlAvailable']).lower()}"
    if swarm.get("Cluster"):
        yield f" ClusterID: {swarm['Cluster']['ID']}"
        yield f" Managers: {swarm['Managers']}"
        yield f" Nodes: {swarm['Nodes']}"
        yield from _data_path(swarm["Cluster"])
        yield from _settings(swarm["Cluster"]["Spec"])
        yield f" Root Rotation In Progress: {str(swarm['Cluster']['RootRotationInProgress']).lower()}"
    if swarm.get("Error"):
        yield f" Error: {with_own_commands(swarm['Error'])}"
    if swarm.get("NodeAddr"):
        yield f" Node Address: {swarm['NodeAddr']}"
    if managers := swarm.get("RemoteManagers"):
        yield " Manager Addresses:"
        yield from sorted(f"  {manager['Addr']}" for manager in managers)


def _data_path(cluster: api.Cluster) -> Iterator[str]:
    if pools := cluster.get("DefaultAddrPool"):
        yield f" Default Address Pool: {''.join(f'{pool}  ' for pool in pools)}"
        yield f" SubnetSize: {cluster['SubnetSize']}"
    if cluster.get("DataPathPort"):
        yield f" Data Path Port: {cluster['DataPathPort']}"


def _settings(spec: api.ClusterSpec) -> Iterator[str]:
    yield " Orchestration:"
    yield f"  Task History Retention Limit: {spec['Orchestration']['TaskHistoryRetentionLimit']}"
    yield " Raft:"
    yield f"  Snapshot Interval: {spec['Raft']['SnapshotInterval']}"
    yield " Dispatcher:"
    yield f"  Heartbeat Period: {_period(spec['Dispatcher']['HeartbeatPeriod'])}"
    if "NodeGracePeriod" in spec:
        yield f"  Node Grace Period: {format_duration(spec['NodeGracePeriod'])}"
    yield " CA Configuration:"
    yield f"  Expiry Duration: {_period(spec['CAConfig']['NodeCertExpiry'])}"
    yield f"  Force Rotate: {spec['CAConfig'].get('ForceRotate', 0)}"
    yield f" Autolock Managers: {str(spec['EncryptionConfig']['AutoLockManagers']).lower()}"
    yield f" Volume Placement: {spec.get('VolumePlacement') or Policy.PIN}"
    yield f" Release Policy: {spec.get('ReleasePolicy', SWARM)}"
    yield f" Release History: {spec.get('ReleaseHistory', 0)}"
    if limit := spec.get("LogLimit"):
        yield f" Log Limit: {format_size(limit)}"
    if "Backup" in spec:
        yield f" Backup: {spec['Backup']}"
    if "ImageCache" in spec:
        yield f" Image Cache: {spec['ImageCache']}"
    if spec.get("EncryptNetworks"):
        yield " Encrypt Networks: true"


def _period(nanoseconds: int) -> str:
    """Return whole seconds in Docker's words, such as `5 seconds`. Return other durations like `1.5s`."""
    if nanoseconds % SECOND:
        return format_duration(nanoseconds)
    return duration_in_words(nanoseconds / SECOND).lower()


@command("version", "Show the versions of the command and the daemon.")
@inspect_format_option
@click.pass_obj
def version(client: Client, template: str) -> None:
    client.accept_older_daemon()
    own = {"Version": installed_version("pyswarm-orchestrator"), "Python": sys.version.split()[0]}
    try:
        server = client.get(ApiPath[api.DaemonVersion]("/version"))
    except CannotConnect:
        if client.is_remote:
            raise
        server = None
    if template:
        print_object({"Client": own, "Server": server}, template)
        return
    click.echo(f"Client:\n Version: {own['Version']}\n Python:  {own['Python']}")
    if server is not None:
        click.echo(f"\nServer:\n Version:     {server['Version']}\n API version: {server['ApiVersion']}")
