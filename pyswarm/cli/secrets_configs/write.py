"""`secret create`, `secret update` and `secret rm`, and the same for configs.

Data is read from a file or standard input, because other users can see a process's arguments.
"""

import base64
import sys
from collections.abc import Iterator, Sequence

import click

from pyswarm.cli.node.change import change_labels
from pyswarm.cli.output.printing import print_once, print_warnings, remove_each
from pyswarm.cli.parsing.commands import Command, command
from pyswarm.cli.parsing.options import LABEL, mapping
from pyswarm.cli.secrets_configs.show import one, several
from pyswarm.client.connection import ApiPath, Client, files_path, path_to
from pyswarm.client.hazards import check_change
from pyswarm.common import api
from pyswarm.common.references import ID_KEY, LIST_KEY, NAME_KEY

_STDIN = "-"
_MAX_READ = 1000 << 10
"""The maximum number of bytes to read. This is already more than the daemon accepts."""


def _read_data(file: str) -> str:
    """Return the data of a file, or of standard input for `-`, in base64. Raises click.ClickException."""
    try:
        if file == _STDIN:
            data = sys.stdin.buffer.read(_MAX_READ)
        else:
            with open(file, "rb") as opened:
                data = opened.read(_MAX_READ)
    except OSError as error:
        raise click.ClickException(f"cannot read {file}: {error.strerror or error}") from None
    return base64.b64encode(data).decode()


def _create(noun: str) -> Command:
    @command("create", f"Create a {noun} from FILE, or from standard input (-).")
    @click.argument("name", metavar=noun.upper())
    @click.argument("file", metavar="file|-", type=click.Path())
    @click.option("-l", "--label", multiple=True, type=LABEL, help=f"Labels of the {noun}, like key=value.")
    @click.option("--template-driver", default="", help="Driver that fills in templates in the data: golang.")
    @click.pass_obj
    def create(client: Client, name: str, file: str, label: tuple[str, ...], template_driver: str) -> None:
        spec: api.SecretSpec = {"Name": name, "Labels": mapping(label), "Data": _read_data(file)}
        if template_driver:
            spec["Templating"] = {"Name": template_driver}
        click.echo(client.post(ApiPath[api.Created](f"/{noun}s/create"), spec)["ID"])

    return create


def _update(noun: str) -> Command:
    @command(
        "update",
        f"Change the data or the labels of a {noun}. New data is read from FILE or standard input (-). If the data "
        f"changes, pyswarm updates every service that uses the {noun}; `service rollback` restores the old data.",
    )
    @one(noun)
    @click.argument("file", metavar="[file|-]", required=False, type=click.Path())
    @click.option("--label-add", multiple=True, type=LABEL, help="Add or update a label, like key=value.")
    @click.option("--label-rm", multiple=True, help="Remove a label if it exists.")
    @click.pass_obj
    def update(
        client: Client, name: str, file: str | None, label_add: tuple[str, ...], label_rm: tuple[str, ...]
    ) -> None:
        if file is None and not (label_add or label_rm):
            raise click.UsageError(f"nothing to change: give a file with the {noun}'s new data (- for standard input)")
        path = path_to(files_path(noun), name)
        if file is not None:
            check_change(client, {"UpdatedSecret": name} if noun == "secret" else {"UpdatedConfig": name}, print_once)
            version = client.post(ApiPath[api.Created](f"/pyswarm{path}/versions"), {"Data": _read_data(file)})
            path = path_to(files_path(noun), version["ID"])
        found = client.get(path)
        if label_add or label_rm:
            found["Spec"]["Labels"] = change_labels(found["Spec"].get("Labels") or {}, label_add, label_rm, noun)
            client.post(f"/{noun}s/{found['ID']}/update", found["Spec"], {"version": found["Version"]["Index"]})
        click.echo(found["ID"])

    return update


def _remove(noun: str) -> Command:
    @command("rm", f"Remove one or more {noun}s, with all versions.")
    @several(noun)
    @click.pass_obj
    def remove(client: Client, references: tuple[str, ...]) -> None:
        remove_each(client, files_path(noun), references)
        print_warnings(_lost_rollbacks(client, noun, references))

    return remove


def _lost_rollbacks(client: Client, noun: str, removed: Sequence[str]) -> Iterator[str]:
    """Yield a warning for each service whose previous spec needs one of the `removed` names or ids."""
    for service in client.get(ApiPath[list[api.Service]]("/services")):
        previous = service.get("PreviousSpec")
        used = previous["TaskTemplate"]["ContainerSpec"].get(LIST_KEY[noun]) if previous else None
        lost = (item for item in used or () if item[NAME_KEY[noun]] in removed or item[ID_KEY[noun]] in removed)
        for name in sorted({item[NAME_KEY[noun]] for item in lost}):
            yield f"`service rollback {service['Spec']['Name']}` no longer works, because it needs the {noun} {name}"


secret_create, config_create = _create("secret"), _create("config")
secret_update, config_update = _update("secret"), _update("config")
secret_rm, config_rm = _remove("secret"), _remove("config")
