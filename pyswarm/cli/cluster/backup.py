"""`pyswarm backup` and `pyswarm restore`: the cluster's state in one file, which the daemon encrypts."""

import base64
import os
import sys
import tempfile
from collections.abc import Iterable
from pathlib import Path

import click

from core.docker.image_cache import is_replaceable
from core.docker.images import engine_name
from core.errors import WRONG_PASSPHRASE
from core.files import sync_folder
from core.settings.volumes import parse_backup
from core.words import shortened
from pyswarm.cli.cluster.options import advertise_option, listen_option
from pyswarm.cli.cluster.swarm import STDIN, ensure_daemon, print_how_to_join
from pyswarm.cli.parsing.commands import command
from pyswarm.cli.volume.calls import TARGETS, fail_if_vanished
from pyswarm.cli.volume.waiting import run_on_target
from pyswarm.client.connection import ApiPath, Client, path_to
from pyswarm.client.errors import ApiError
from pyswarm.client.inputs.files import read_line, read_text
from pyswarm.common import api

_HEADER = "X-Pyswarm-Passphrase"
_IMAGES = ApiPath[list[api.Image]]("/pyswarm/images")

_LONGEST_LIST = 1000
LOST_TOKENS = (
    "All users' tokens and invitations are gone, also those of CI: make new ones with `pyswarm user invite` and "
    "`pyswarm user token`. Logins through OIDC wait until you have checked `pyswarm user ls` and run "
    "`pyswarm user confirm`."
)
_BYTE_ORDER_MARK = "\ufeff"

passphrase_option = click.option(
    "--passphrase-file",
    default="",
    type=click.Path(),
    metavar="FILE",
    help="File whose first line is the passphrase, or `-` for standard input. Default: ask for it.",
)


@command(
    "backup",
    "Write the cluster's state and keys to FILE, encrypted with a passphrase. Without FILE, back the cluster up now to "
    "the target of `pyswarm update --backup`.",
)
@click.argument("file", type=click.Path(path_type=Path), required=False)
@passphrase_option
@click.option("-f", "--force", is_flag=True, help="Replace FILE if it exists.")
@click.option(
    "--with-images/--without-images",
    default=None,
    help="Include all or none of the images and projects' files that the cluster stores (default: those in use).",
)
@click.pass_obj
def backup(client: Client, file: Path | None, passphrase_file: str, force: bool, with_images: bool | None) -> None:
    client.accept_older_daemon()
    if file is None:
        plan = parse_backup(client.get("/swarm")["Spec"].get("Backup") or "off")
        if plan is None or passphrase_file or force:
            raise click.UsageError("give FILE, or first schedule backups with `pyswarm update --backup TARGET`")
        run_on_target(client, plan.target, "backup")
        fail_if_vanished(client.get(path_to(TARGETS, plan.target))["ClusterBackup"], plan.target)
        click.echo(f"The cluster is backed up to {plan.target}. For its volumes, see `pyswarm volume ls`.")
        return
    _check_free(file, force)
    headers = _headers(_passphrase(passphrase_file, twice=True))
    chunks = client.stream("/pyswarm/backup", {"images": "used" if with_images is None else with_images}, headers)
    try:
        size = _write_file(Path(os.path.realpath(file)), chunks, force)
    except OSError as error:
        raise click.ClickException(f"cannot write {file}: {error.strerror or error}") from None
    click.echo(f"Backup of {size} bytes written to {file}. It can only be restored with its passphrase.")


@command(
    "restore",
    "Start a cluster from the backup FILE, with this node as its only manager. It refuses while a manager of the "
    "old cluster answers. One that returns later is stopped, with its nodes' tasks.",
)
@click.argument("file", type=click.Path(path_type=Path))
@passphrase_option
@advertise_option
@listen_option
@click.option("--trial", is_flag=True, help="Only test the backup: start no service, and leave the old cluster alone.")
@click.pass_obj
def restore(
    client: Client, file: Path, passphrase_file: str, advertise_addr: str, listen_addr: str, trial: bool
) -> None:
    query = {"advertiseAddr": advertise_addr, "listenAddr": listen_addr, "trial": trial}
    try:
        opened = file.open("rb")
    except OSError as error:
        raise click.ClickException(f"cannot read {file}: {error.strerror}") from None
    with opened:
        passphrase = _passphrase(passphrase_file, twice=False)
        ensure_daemon(client)
        try:
            node_id = client.upload("/pyswarm/restore", opened, query, _headers(passphrase))
        except ApiError as error:
            if error.kind != WRONG_PASSPHRASE:
                raise
            # Version 0.1.0 kept a file's byte-order mark in the passphrase, so add the mark and try again.
            opened.seek(0)
            node_id = client.upload("/pyswarm/restore", opened, query, _headers(_BYTE_ORDER_MARK + passphrase))
    click.echo(f"Swarm restored: current node ({node_id}) is now its only manager.")
    if trial:
        click.echo("This trial has no services. To end it, run `pyswarm leave --force` here.")
        return
    click.echo("Join tokens from before the restore are no longer valid.")
    click.echo(f"{LOST_TOKENS}\n")
    print_how_to_join(client)
    own = [image for image in client.get(_IMAGES) if not is_replaceable(image["Labels"])]
    if lost := [engine_name(image["Reference"]) for image in own if not image["Holders"] and image["UsedBy"]]:
        click.echo(
            f"The backup lacks the data of these images: {shortened(', '.join(lost), _LONGEST_LIST)}. Their services "
            "cannot start until you run `pyswarm stack deploy` or `pyswarm image push` again.",
            err=True,
        )


def _write_file(file: Path, chunks: Iterable[bytes], force: bool) -> int:
    """Write `chunks` to `file`, readable only by its owner, and return the number of bytes.

    After an error, `file` is unchanged. Raises OSError, also if `file` exists and `force` is not set.
    """
    descriptor, temporary = tempfile.mkstemp(prefix=f".{file.name}.", dir=file.parent)
    try:
        with os.fdopen(descriptor, "wb") as written:
            for chunk in chunks:
                written.write(chunk)
            written.flush()
            os.fsync(written.fileno())
            size = written.tell()
        if not force:
            os.close(os.open(file, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600))
        os.replace(temporary, file)
    except BaseException:
        os.unlink(temporary)
        raise
    sync_folder(file.parent)
    return size


def _check_free(file: Path, force: bool) -> None:
    if str(file) == STDIN or (file.exists() and not file.is_file()):
        raise click.ClickException(f"cannot write a backup to {file}: give the path of a regular file")
    if file.exists() and not force:
        raise click.ClickException(f"{file} exists: give another name, or replace it with --force")


def _passphrase(source: str, twice: bool) -> str:
    if source == STDIN:
        text = read_line(sys.stdin.buffer, "the passphrase")
    elif source:
        text = read_text(Path(source), "the passphrase").partition("\n")[0]
    elif sys.stdin.isatty():
        text = click.prompt("Passphrase", hide_input=True, confirmation_prompt=twice, err=True)
    else:
        raise click.ClickException("cannot ask for the passphrase without a terminal: give --passphrase-file FILE")
    passphrase = text.rstrip("\r\n")
    if not passphrase:
        where = "standard input" if source == STDIN else source
        raise click.ClickException(f"the first line of {where} is empty: put the passphrase there")
    return passphrase


def _headers(passphrase: str) -> dict[str, str]:
    return {_HEADER: base64.b64encode(passphrase.encode()).decode()}
