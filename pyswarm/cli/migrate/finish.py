"""`migrate finish`."""

import shutil
import subprocess
import time
from pathlib import Path

import click

from core.docker import engine_swarm
from pyswarm.cli.cluster.backup import backup, passphrase_option
from pyswarm.cli.cluster.swarm import print_docker_context
from pyswarm.cli.migrate.options import pass_clusters
from pyswarm.cli.output.printing import confirm, print_text
from pyswarm.cli.output.progress import Console
from pyswarm.cli.parsing.commands import command
from pyswarm.client.connection import Client
from pyswarm.client.migration.clusters import Clusters
from pyswarm.client.migration.finishing import check_finish, end_swarm

_CONTEXT = "pyswarm"


@command(
    "finish",
    "End Docker Swarm on all nodes, when it runs no task and all its objects are copied. There is no way back. First, "
    "write a backup of pyswarm's cluster to the current folder. At the end, make `docker` talk to pyswarm.",
)
@click.option("-y", "--yes", is_flag=True, help="Do not ask for confirmation.")
@passphrase_option
@click.option("--no-backup", is_flag=True, help="Write no backup.")
@click.option("--keep-context", is_flag=True, help="Do not change the context of the `docker` command.")
@pass_clusters
def finish(clusters: Clusters, yes: bool, passphrase_file: str, no_backup: bool, keep_context: bool) -> None:
    if engine_swarm.is_active(clusters.swarm.get("/info")):
        _confirm(clusters, yes)
        if not no_backup:
            file = Path(time.strftime("pyswarm-%Y%m%d-%H%M%S.backup"))
            click.get_current_context().invoke(backup, file=file, passphrase_file=passphrase_file)
        end_swarm(clusters, Console())
    else:
        clusters.own.get("/swarm")  # only a manager may continue
        print_text("This machine is not part of a Docker Swarm.")
    if keep_context or not _use_context(clusters.own):
        print_docker_context(clusters.own)
    else:
        print_text(
            f"`docker` now talks to pyswarm, through the context {_CONTEXT}. Other users and machines need the same: "
            f"`docker context create {_CONTEXT} --docker host={clusters.own.host}`, `docker context use {_CONTEXT}`."
        )


def _confirm(clusters: Clusters, yes: bool) -> None:
    for note in check_finish(clusters):
        print_text(f"NOTE: {note}", err=True)
    warning = "WARNING! This deletes Swarm with its services, secrets and networks. There is no way back."
    if not yes and not confirm(warning):
        raise click.ClickException("nothing was changed")


def _use_context(client: Client) -> bool:
    """Select a context of the docker command for `client`, and return whether it is in effect.

    An existing context of this name is not changed. Variables such as DOCKER_HOST take precedence over it.
    """
    program = shutil.which("docker")
    if program is None:
        return False

    def run(*arguments: str) -> str:
        return subprocess.run([program, "context", *arguments], capture_output=True, text=True).stdout.strip()

    host = ("inspect", "--format", "{{.Endpoints.docker.Host}}")
    run("create", _CONTEXT, "--docker", f"host={client.host}")
    if run(*host, _CONTEXT) == client.host:
        run("use", _CONTEXT)
    return run(*host) == client.host
