"""`pyswarm unlock` and `pyswarm unlock-key`: the key for unlocking managers after a restart."""

import sys

import click

from pyswarm.cli.parsing.commands import command
from pyswarm.cli.parsing.host import require_one_node
from pyswarm.client.connection import ApiPath, Client
from pyswarm.client.inputs.files import read_line
from pyswarm.common import api


@command("unlock", "Unlock this manager after a restart.")
@click.pass_obj
def unlock(client: Client) -> None:
    require_one_node(client, "unlock")
    client.accept_older_daemon()
    state = client.get("/info")["Swarm"]["LocalNodeState"]
    if state == "inactive":
        raise click.ClickException("Error: This node is not part of a swarm")
    if state != "locked":
        raise click.ClickException("Error: swarm is not locked")
    client.post("/swarm/unlock", {"UnlockKey": ask_unlock_key()})


@command("unlock-key", "Show the key that unlocks managers after a restart. --rotate replaces it.")
@click.option("--rotate", is_flag=True, help="Rotate unlock key.")
@click.option("-q", "--quiet", is_flag=True, help="Only display the key.")
@click.pass_obj
def unlock_key(client: Client, rotate: bool, quiet: bool) -> None:
    if rotate:
        current = client.get("/swarm")
        if not current["Spec"]["EncryptionConfig"]["AutoLockManagers"]:
            raise click.ClickException(
                "cannot rotate because autolock is not turned on: run `pyswarm update --autolock` first"
            )
        query = {"version": current["Version"]["Index"], "rotateManagerUnlockKey": True}
        client.post("/swarm/update", current["Spec"], query)
        if not quiet:
            click.echo("Successfully rotated manager unlock key.\n")
    if quiet:
        click.echo(_unlock_key(client))
    else:
        print_unlock_key(client)


def print_unlock_key(client: Client) -> None:
    click.echo("To unlock a swarm manager after it restarts, run the `pyswarm unlock`")
    click.echo("command and provide the following key:\n")
    click.echo(f"    {_unlock_key(client)}\n")
    click.echo("Remember to store this key in a password manager, since without it you")
    click.echo("will not be able to restart the manager.")


def ask_unlock_key() -> str:
    """Ask for the unlock key and return it. If standard input is not a terminal, read the key from its first line.

    There is no flag for the key, because lists of processes show flags. Raises click.ClickException if the key is
    empty.
    """
    if sys.stdin.isatty():
        return str(click.prompt("Enter unlock key", hide_input=True, err=True))
    key = read_line(sys.stdin.buffer, "the unlock key").strip()
    if not key:
        raise click.ClickException("no unlock key on standard input: write it there as one line")
    return key


def _unlock_key(client: Client) -> str:
    key = client.get(ApiPath[api.UnlockKey]("/swarm/unlockkey"))["UnlockKey"]
    if not key:
        raise click.ClickException("no unlock key is set: managers are not locked")
    return key
