"""The flags of `service create` and `service update` for secrets and configs."""

from collections.abc import Mapping, Sequence
from typing import Literal, TypedDict

import click

from core.errors import InvalidArgument
from pyswarm.cli.parsing.commands import FlagValue
from pyswarm.cli.parsing.options import Parsed
from pyswarm.client.connection import Client, files_path
from pyswarm.client.inputs.fields import fields
from pyswarm.common import api
from pyswarm.common.references import ID_KEY, LIST_KEY, NAME_KEY, NOUNS, new_reference

_FILE: Mapping[str, Literal["Name", "UID", "GID"]] = {"target": "Name", "uid": "UID", "gid": "GID"}


class _Wanted(TypedDict):
    Name: str
    File: api.FileTarget


def parse_reference(noun: str, text: str) -> _Wanted:
    """Parse `NAME` or `source=NAME,target=PATH,uid=0,gid=0,mode=0444`. Raises InvalidArgument."""
    reference: _Wanted = {"Name": "", "File": {"Name": "", "UID": "0", "GID": "0", "Mode": 0o444}}
    if "," not in text and "=" not in text:
        text = f"source={text}"
    for key, value in fields(text):
        if not value:
            raise InvalidArgument(
                f"invalid field '{key}' must be a key=value pair: write it like source=NAME,target=FILE"
            )
        if key in ("source", "src"):
            reference["Name"] = value
        elif key in _FILE:
            reference["File"][_FILE[key]] = value
        elif key == "mode":
            reference["File"]["Mode"] = _mode(value)
        else:
            raise InvalidArgument(f"invalid field '{key}' in {noun} request; valid: source, target, uid, gid, mode")
    if not reference["Name"]:
        raise InvalidArgument("source is required: write it like source=NAME,target=FILE")
    reference["File"]["Name"] = reference["File"]["Name"] or reference["Name"]
    return reference


def _mode(text: str) -> int:
    """Parse a file mode as Docker does: octal with a leading 0, else decimal."""
    digits, base = (text, 8) if text.startswith("0") else (text, 10)
    try:
        return int(digits.removeprefix("0o"), base)
    except ValueError:
        raise InvalidArgument(f"invalid mode specified: {text!r}: write it in octal, like 0444") from None


SECRET = Parsed("secret", lambda text: parse_reference("secret", text))
CONFIG = Parsed("config", lambda text: parse_reference("config", text))


def add_references(client: Client, container: api.ContainerSpec, given: dict[str, FlagValue]) -> None:
    """Apply `--secret`, `--secret-add`, `--config` and `--config-add`. Raises click.ClickException."""
    for noun in NOUNS:
        if add := [*given.get(noun, ()), *given.get(f"{noun}_add", ())]:
            section = LIST_KEY[noun]
            container[section] = [*(container.get(section) or []), *_with_ids(client, noun, add)]


def remove_references(container: api.ContainerSpec, given: dict[str, FlagValue]) -> None:
    """Apply `--secret-rm` and `--config-rm`, which take names and ids."""
    for noun in NOUNS:
        section, remove = LIST_KEY[noun], set(given[f"{noun}_rm"])
        if remove:
            keys = (NAME_KEY[noun], ID_KEY[noun])
            kept = [item for item in container.get(section) or [] if not remove & {item[key] for key in keys}]
            container[section] = kept


def _with_ids(client: Client, noun: str, wanted: Sequence[_Wanted]) -> list[api.Reference]:
    """Return the API's references to the wanted secrets or configs. Raises click.ClickException."""
    files = [item["File"]["Name"] for item in wanted]
    for item in wanted:
        if files.count(item["File"]["Name"]) > 1:
            raise click.ClickException(f"duplicate {noun} target for {item['Name']} not allowed")
    names = {item["Name"]: True for item in wanted}
    ids = {item["Spec"]["Name"]: item["ID"] for item in client.get(files_path(noun), {"filters": {"names": names}})}
    for item in wanted:
        if item["Name"] not in ids:
            raise click.ClickException(f"{noun} not found: {item['Name']}")
    references = [new_reference(noun, item["Name"], item["File"]) for item in wanted]
    for reference in references:
        reference[ID_KEY[noun]] = ids[reference[NAME_KEY[noun]]]
    return references
