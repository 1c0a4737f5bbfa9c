"""`pyswarm ca`: show or rotate the cluster's root certificate."""

import hashlib
import shutil
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Literal

import click

from core.words import absent_nodes
from pyswarm.cli.output.progress import Console
from pyswarm.cli.parsing.commands import FlagValue, command
from pyswarm.cli.parsing.options import PERIOD
from pyswarm.cli.waiting import pass_waiting_client
from pyswarm.client.connection import Client
from pyswarm.client.inputs.files import read_text
from pyswarm.client.retry import INTERVAL, across_restarts
from pyswarm.common import api

_CONTINUES = (
    "The rotation continues. When it has ended, `pyswarm node ls --format '{{.Hostname}} {{.TLSStatus}}'` shows "
    "`Ready` for each node."
)
_FILE = click.Path(path_type=Path)


@command("ca", "Display the root certificate. --rotate replaces it without interrupting services.")
@click.option("--rotate", is_flag=True, help="Replace the root certificate with a new one, or with --ca-cert.")
@click.option("--ca-cert", type=_FILE, metavar="FILE", help="File with the new root certificate, in PEM.")
@click.option("--ca-key", type=_FILE, metavar="FILE", help="File with the private key of --ca-cert, in PEM.")
@click.option("--cert-expiry", type=PERIOD, help="Validity of node certificates (minimum 1h, default 2160h).")
@click.option("-d", "--detach", is_flag=True, help="Do not wait until all nodes use the new root certificate.")
@click.option("-q", "--quiet", is_flag=True, help="Suppress progress output.")
@pass_waiting_client
def authority(client: Client, /, rotate: bool, detach: bool, quiet: bool, **given: FlagValue) -> None:
    current = client.get("/swarm")
    if not rotate:
        for name, value in given.items():
            if value is not None:
                raise click.ClickException(
                    f"`--{name.replace('_', '-')}` flag requires the `--rotate` flag to update the CA"
                )
        click.echo(_trust_root(current), nl=False)
        return
    spec = _with_root(current["Spec"], given["ca_cert"], given["ca_key"])
    if given["cert_expiry"] is not None:
        spec["CAConfig"]["NodeCertExpiry"] = given["cert_expiry"]
    client.post("/swarm/update", spec, {"version": current["Version"]["Index"]})
    if detach:
        return
    try:
        _wait(client, quiet)
    except KeyboardInterrupt:
        if not quiet:
            click.echo(_CONTINUES)
        return
    if not quiet:
        click.echo(_trust_root(client.get("/swarm")), nl=False)


def _with_root(spec: api.ClusterSpec, cert: Path | None, key: Path | None) -> api.ClusterSpec:
    config = spec.setdefault("CAConfig", {})
    config["SigningCACert"] = read_text(cert) if cert is not None else ""
    config["SigningCAKey"] = read_text(key) if key is not None else ""
    if cert is None and key is None:
        config["ForceRotate"] = config.get("ForceRotate", 0) + 1
    return spec


def _wait(client: Client, quiet: bool) -> None:
    """Print the rotation's progress until all nodes use the new root."""
    shown: list[str] = []
    while True:
        swarm, nodes = across_restarts(lambda: (client.get("/swarm"), client.get("/nodes")), _CONTINUES, Console().warn)
        lines, done = progress(swarm, nodes)
        if not quiet and lines != shown:
            if shown and sys.stdout.isatty():
                width = shutil.get_terminal_size().columns
                rows = sum(-(-len(line) // width) for line in shown)
                click.echo(f"\x1b[{rows}A\x1b[J", nl=False)
            click.echo("\n".join(lines))
            shown = lines
        if done:
            return
        time.sleep(INTERVAL)


def progress(swarm: api.Swarm, nodes: list[api.Node]) -> tuple[list[str], bool]:
    """Return the progress in Docker's words, and whether the rotation is complete.

    If the rotation waits for nodes that are down, the last line names them.
    """
    desired, rotating = swarm["TLSInfo"], swarm["RootRotationInProgress"]
    infos = {node["ID"]: (node.get("Description") or {}).get("TLSInfo") or {} for node in nodes}
    issuer: Sequence[Literal["CertIssuerSubject", "CertIssuerPublicKey"]] = ("CertIssuerSubject", "CertIssuerPublicKey")
    certified = {key for key, info in infos.items() if all(info.get(name) == desired[name] for name in issuer)}
    trusting = {key for key, info in infos.items() if not rotating and info.get("TrustRoot") == desired["TrustRoot"]}
    lines = [
        f"desired root digest: sha256:{hashlib.sha256(desired['TrustRoot'].encode()).hexdigest()}",
        f"  rotated TLS certificates:  {len(certified)}/{len(nodes)} nodes",
        f"  rotated CA certificates:  {len(trusting)}/{len(nodes)} nodes",
    ]
    finished = certified if rotating else certified & trusting
    down = [node for node in nodes if node["ID"] not in finished and node["Status"]["State"] == "down"]
    if down:
        names = sorted((node.get("Description") or {}).get("Hostname") or node["ID"] for node in down)
        lines.append(f"  waiting for {absent_nodes(names)}")
    return lines, not rotating and len(finished) == len(nodes)


def _trust_root(swarm: api.Swarm) -> str:
    return swarm["TLSInfo"]["TrustRoot"]
