"""`node inspect`. The output of --pretty has the same spaces and tabs as in Docker."""

from collections.abc import Iterator

import click

from core.clock import MILLISECOND
from core.units import format_size
from pyswarm.cli.output.printing import inspect_each, label_lines
from pyswarm.cli.parsing.commands import command
from pyswarm.cli.parsing.completion import complete_nodes
from pyswarm.cli.parsing.options import inspect_format_option, pretty_option
from pyswarm.client.connection import Client, path_to
from pyswarm.client.formatting import capitalised, go_time
from pyswarm.client.lookups import resolve_node
from pyswarm.common import api


@command("inspect", "Display detailed information on one or more nodes.")
@click.argument("references", metavar="self|NODE [NODE...]", nargs=-1, required=True, shell_complete=complete_nodes)
@pretty_option
@inspect_format_option
@click.pass_obj
def inspect(client: Client, references: tuple[str, ...], pretty: bool, template: str) -> None:
    def get(reference: str) -> api.Node:
        return client.get(path_to("/nodes", resolve_node(client, reference)))

    inspect_each(references, get, template, pretty_node, pretty)


def pretty_node(found: api.Node) -> Iterator[str]:
    """Yield the lines of --pretty."""
    description = found.get("Description") or {}
    yield f"ID:\t\t\t{found['ID']}"
    if found["Spec"].get("Name"):
        yield f"Name:\t\t\t{found['Spec']['Name']}"
    yield from label_lines("Labels:", found["Spec"].get("Labels"))
    yield f"Hostname:              \t{description.get('Hostname', '')}"
    yield f"Joined at:             \t{go_time(found['CreatedAt']).lower()}"
    yield from _status(found, description)
    yield from _network(found, description)
    if manager := found.get("ManagerStatus"):
        yield from _manager(manager)
    yield from _machine(description)
    if version := description.get("PyswarmVersion"):
        yield f"Pyswarm Version:\t{version}"
    yield from _engine(description.get("Engine") or {})
    if tls := description.get("TLSInfo"):  # during a rotation, it may lack the root or the issuer
        yield from ("TLS Info:", " TrustRoot:", *tls.get("TrustRoot", "").split("\n"))
        yield f" Issuer Subject:\t{tls.get('CertIssuerSubject', '')}"
        yield f" Issuer Public Key:\t{tls.get('CertIssuerPublicKey', '')}"


def _status(found: api.Node, description: api.NodeDescription) -> Iterator[str]:
    status = found["Status"]
    yield "Status:"
    yield f" State:\t\t\t{capitalised(status['State'])}"
    if message := status.get("Message"):  # `capitalised` would change the case of names in the message
        yield f" Message:              \t{message[0].upper()}{message[1:]}"
    yield f" Availability:         \t{capitalised(found['Spec']['Availability'])}"
    if status.get("Addr"):
        yield f" Address:\t\t{status['Addr']}"
    if nat := found.get("NatAddress"):
        yield f" Behind NAT:\t\t{nat}"
    if shortages := description.get("Shortages"):
        yield f" Pressure:\t\t{', '.join(shortages)} (gets new tasks last)"
    if clones := found.get("Clones"):
        yield f" Refused Clones:\t{', '.join(clones)}"
    if plane := description.get("DataPlane"):
        yield f" Published Ports:\t{capitalised(plane)}"


def _network(found: api.Node, description: api.NodeDescription) -> Iterator[str]:
    if tunnel := found.get("Tunnel"):
        yield from _tunnel(tunnel)
    if far_nodes := description.get("FarNodes"):
        yield "Round Trips:"
        yield from (f" {name}:\t\t\t{time // MILLISECOND} ms" for name, time in far_nodes.items())
    if problems := description.get("NetworkProblems"):
        yield "Network Problems:"
        yield from (f" - {problem}" for problem in problems)


def _tunnel(tunnel: api.Tunnel) -> Iterator[str]:
    yield "WireGuard:"
    yield f" Implementation:\t{tunnel['Implementation']}"
    yield f" Public Key:\t\t{tunnel['PublicKey']}"
    if "NextPublicKey" in tunnel:
        yield f" Next Public Key:\t{tunnel['NextPublicKey']}"


def _manager(manager: api.ManagerStatus) -> Iterator[str]:
    yield "Manager Status:"
    yield f" Address:\t\t{manager.get('Addr', '')}"
    yield f" Raft Status:\t\t{capitalised(manager.get('Reachability', ''))}"
    yield f" Leader:\t\t{'Yes' if manager.get('Leader') else 'No'}"


def _machine(description: api.NodeDescription) -> Iterator[str]:
    platform = description.get("Platform") or {}
    resources = description.get("Resources") or {}
    memory = resources.get("MemoryBytes")
    yield "Platform:"
    yield f" Operating System:\t{platform.get('OS', '')}"
    yield f" Architecture:\t\t{platform.get('Architecture', '')}"
    yield "Resources:"
    yield f" CPUs:\t\t\t{resources.get('NanoCPUs', 0) // 10**9}"
    yield f" Memory:\t\t{format_size(memory) if memory else ''}"


def _engine(engine: api.Engine) -> Iterator[str]:
    plugins: dict[str, list[str]] = {}
    for plugin in engine.get("Plugins") or ():
        plugins.setdefault(plugin["Type"], []).append(plugin["Name"])
    if plugins:
        yield "Plugins:"
        yield from (f" {kind}:\t\t{', '.join(names)}" for kind, names in sorted(plugins.items()))
    yield f"Engine Version:\t\t{engine.get('EngineVersion', '')}"
    yield from label_lines("Engine Labels:", engine.get("Labels"))
