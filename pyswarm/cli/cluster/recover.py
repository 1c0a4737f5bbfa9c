"""`pyswarm recover`: brings back a lost cluster and its volumes from a backup target."""

import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing
from pathlib import Path

import click

from core.errors import InvalidArgument, OldClusterAnswers
from core.settings import backup_credentials
from core.units import format_size
from core.words import pluralize, shortened
from pyswarm.cli.cluster.backup import LOST_TOKENS
from pyswarm.cli.cluster.hosts import log_in, name_of_context, use_host
from pyswarm.cli.cluster.options import advertise_option, executor_option, listen_option, package_option
from pyswarm.cli.cluster.swarm import STDIN, ensure_daemon
from pyswarm.cli.cluster.unlock import print_unlock_key
from pyswarm.cli.output.printing import aligned, confirm, print_text
from pyswarm.cli.parsing.commands import command
from pyswarm.cli.volume.progress import RecoveryProgress
from pyswarm.cli.volume.waiting import wait_for_reports
from pyswarm.client.connection import ApiPath, Client
from pyswarm.client.contexts import Contexts
from pyswarm.client.failover import Effect
from pyswarm.client.formatting import ago, local_time
from pyswarm.client.inputs.files import read_all, read_text
from pyswarm.client.ssh.address import parse_address
from pyswarm.client.volumes import VOLUMES
from pyswarm.common import api

_LONGEST_LIST = 300


@command(
    "recover",
    "Bring back a cluster whose machines are all lost. This host becomes its only manager, from the newest backup on "
    "the backup target with this URL. Then each volume is restored from its newest backup, and the services start.",
)
@click.argument("url")
@click.option(
    "--credentials",
    required=True,
    type=click.Path(),
    metavar="FILE",
    help="File with the lines of the target's secret, such as RESTIC_PASSWORD=..., or `-` for standard input.",
)
@click.option(
    "--ssh",
    metavar="[USER@]HOST[:PORT]",
    help="Recover on this host instead: install what is missing there, and select a context for the host.",
)
@click.option(
    "--trial", is_flag=True, help="Restore the state and the volumes, but start no service, and write to no target."
)
@click.option("--snapshot", default="", metavar="ID", help="An older backup of the cluster (default: the newest).")
@click.option(
    "--without-volumes", is_flag=True, help="Restore no volume, because their nodes will join again with the data."
)
@click.option("-y", "--yes", is_flag=True, help="Do not ask for confirmation.")
@package_option
@click.option("--context-name", metavar="NAME", help="The name of the context for --ssh (default: the host's name).")
@advertise_option
@listen_option
@executor_option
@click.pass_context
def recover(
    ctx: click.Context,
    /,
    url: str,
    credentials: str,
    ssh: str | None,
    trial: bool,
    snapshot: str,
    without_volumes: bool,
    yes: bool,
    package: Path | None,
    context_name: str | None,
    advertise_addr: str,
    listen_addr: str,
    executor: str | None,
) -> None:
    request = {
        "URL": url,
        "Credentials": _read_credentials(credentials, yes),
        "Snapshot": snapshot,
        "Trial": trial,
        "WithoutVolumes": without_volumes,
        "ListenAddr": listen_addr,
        "AdvertiseAddr": advertise_addr,
    }
    if ssh is None:
        if package is not None or context_name is not None:
            raise click.UsageError("--package and --context-name need --ssh")
        ensure_daemon(ctx.obj, executor)
        _finish(ctx.obj, _start(ctx.obj, request, yes), trial, "pyswarm")
        return
    address = parse_address(ssh)
    name = name_of_context(ctx, address, context_name)
    with ExitStack() as logins:
        (node,) = log_in(logins, [address], [package] if package else [], executor)
        node.start_daemon()
        request["AdvertiseAddr"] = advertise_addr or node.address_to_advertise()
    with closing(Client(str(address))) as client:
        restored = _start(client, request, yes)
        Contexts().remember_login(client.get("/info")["Swarm"]["NodeID"], address)
        if not trial:  # the user's commands must still reach the real cluster
            use_host(ctx, name, address, is_new=True)
        _finish(client, restored, trial, f"pyswarm -H {address}")


def _read_credentials(source: str, yes: bool) -> str:
    if source == STDIN and not yes:
        raise click.UsageError("with `--credentials -`, the question cannot be answered: add --yes")
    text = (
        read_all(sys.stdin.buffer, "the credentials") if source == STDIN else read_text(Path(source), "the credentials")
    )
    try:
        backup_credentials.parse(text.encode())
    except InvalidArgument as error:
        raise InvalidArgument(f"cannot use --credentials {source}: {error.message}") from None
    return text


def _start(client: Client, request: dict[str, object], yes: bool) -> list[str]:
    """Show the plan, and start the cluster. Return the names of the volumes that it restores."""
    plan = client.post(ApiPath[api.RecoveryPlan]("/pyswarm/recovery/plan"), request, effect=Effect.READ)
    print_text("\n".join(_described(plan, not request["WithoutVolumes"], time.time())))
    if plan["Answering"] and not request["Trial"]:
        raise OldClusterAnswers(plan["Answering"])
    effect = "A trial starts no service, and writes to no target." if request["Trial"] else "The services will start."
    if not yes and not confirm(f"\n{effect}"):
        raise click.ClickException("nothing was restored. To recover without this question, add --yes")
    node_id = client.post("/pyswarm/recovery", {**request, "Snapshot": plan["Snapshot"]})
    print_text(f"\nThe cluster is restored, and this node ({node_id}) is its only manager.")
    if not request["Trial"]:
        print_text(f"Earlier join tokens are no longer valid. {LOST_TOKENS}")
    if client.get("/swarm")["Spec"].get("EncryptionConfig", {}).get("AutoLockManagers"):
        print_unlock_key(client)
    with_backup = (item["Name"] for item in plan["Volumes"] if "At" in item or item["Error"])
    return [] if request["WithoutVolumes"] else list(with_backup)


def _described(plan: api.RecoveryPlan, with_volumes: bool, now: float) -> Iterator[str]:
    def dated(moment: str) -> str:
        return f"{local_time(moment)} ({ago(moment, now).lower()})"

    yield f"Backup {plan['Snapshot']} of the cluster {plan['ClusterID'][:12]}, of {dated(plan['At'])}:"
    for noun, names in (("service", plan["Services"]), ("former node", plan["Nodes"])):
        listed = f": {shortened(', '.join(names), _LONGEST_LIST)}" if names else ""
        yield f"  {len(names)} {pluralize(len(names), noun)}{listed}"
    yield f"  {plan['Images']} {pluralize(plan['Images'], 'image')}, with the files of projects"
    rows = [("VOLUME", "FORMER NODE", "RESTORED FROM")]
    for volume in plan["Volumes"]:
        source = volume["Error"] or "NOTHING: it has no backup, so it waits for its node"
        if "At" in volume and not volume["Error"]:
            source = f"the backup of {dated(volume['At'])}, {format_size(volume['Size'])}"
        rows.append((volume["Name"], volume["Hostname"], source if with_volumes else "nothing: it waits for its node"))
    rows += ((name, "-", "NOTHING: it has no home or backup, so it starts empty") for name in plan["UnboundVolumes"])
    if len(rows) > 1:
        yield from ("", *aligned(rows))
    yield from (f"WARNING: the folder {folder} has no backup" for folder in plan["Folders"])


def _finish(client: Client, volumes: Sequence[str], is_trial: bool, own_command: str) -> None:
    """Wait for the volumes, and say what comes next, also if one has failed."""
    try:
        progress = RecoveryProgress(volumes)
        wait_for_reports(lambda: progress.report({item["Name"]: item for item in client.get(VOLUMES)}))
    finally:
        if is_trial:
            print_text(
                f"To end the trial, run `{own_command} leave --force`. The restored volumes then stay on the host: "
                "delete them with `docker volume rm`, or delete the host."
            )
        else:
            print_text(
                "Next, point DNS to this host, and add the other nodes with `pyswarm node add`: a node with a former "
                "node's hostname gets its labels. `pyswarm status` shows what still waits."
            )
