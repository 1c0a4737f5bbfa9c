"""`pyswarm cp`."""

import sys

import click

from pyswarm.cli.parsing.commands import command
from pyswarm.cli.task.exec import container_of
from pyswarm.client.connection import Client
from pyswarm.client.copying import download, remote_path, upload

_CHUNK = 1 << 16


@command(
    "cp",
    "Copy a file or folder between this machine and a task's container on any node. Write one of the two paths as "
    "TARGET:PATH. TARGET is a service, a task such as web.3, or a container. The local path - is a tar archive at "
    "standard input or output.",
)
@click.argument("source", type=click.Path(readable=False))
@click.argument("destination", type=click.Path(readable=False))
@click.option("-a", "--archive", is_flag=True, help="Keep the ids of the files' users and groups.")
@click.option("-L", "--follow-link", is_flag=True, help="If SOURCE is a symbolic link, copy its target.")
@click.pass_obj
def copy(client: Client, source: str, destination: str, archive: bool, follow_link: bool) -> None:
    if _is_remote(source) == _is_remote(destination):
        raise click.UsageError("write exactly one path as TARGET:PATH; begin a local path that has a colon with ./")
    target, _, path = (source if _is_remote(source) else destination).partition(":")
    if not (path and source and destination):
        raise click.UsageError("a path cannot be empty")
    remote = remote_path(client, container_of(client, target), path)
    if source == "-":
        remote.write(iter(lambda: sys.stdin.buffer.read(_CHUNK), b""))
    elif destination == "-":
        sys.stdout.buffer.writelines((remote.followed() if follow_link else remote).read())
    elif _is_remote(source):
        download(remote, destination, follow_link, archive)
    else:
        upload(source, remote, follow_link, archive)


def _is_remote(path: str) -> bool:
    return ":" in path and not path.startswith(("/", "."))
