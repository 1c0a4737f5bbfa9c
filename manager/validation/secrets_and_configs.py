"""Validation of secrets, configs and references to them. Error messages never show the data of a secret or config."""

import re
from dataclasses import replace
from posixpath import basename

from core.codec import dump
from core.errors import InvalidArgument, ResourceExhausted
from core.limits import MAX_DATA
from core.model import ContainerSpec, FileTarget, SecretOrConfigKind, SecretOrConfigSpec
from core.model.secrets_and_configs import key_of, kind_of, name_of, noun_of, references_of, target_of
from core.units import format_size

MAX_LABELS = 16 << 10
"""The maximum size of the name and labels in bytes. Together with the largest data, they still fit into a Raft log
entry."""
MAX_NAME = 64
TEMPLATING = "golang"
_NAME = re.compile(r"[a-zA-Z0-9](?:[a-zA-Z0-9-_.]*[a-zA-Z0-9])?")
_NUMBER = re.compile(r"[0-9]{1,10}")
_MAX_OWNER = 2**32 - 2
_MAX_MODE = 0o777


def validate_secret_or_config_spec(spec: SecretOrConfigSpec) -> None:
    """Check the spec of a new secret or config."""
    noun = noun_of(kind_of(spec))
    if not spec.name:
        raise InvalidArgument("name must be provided")
    if len(spec.name) > MAX_NAME or not _NAME.fullmatch(spec.name):
        raise InvalidArgument(
            f"invalid name, only {MAX_NAME} [a-zA-Z0-9-_.] characters allowed, and the start and end character must "
            "be [a-zA-Z0-9]"
        )
    validate_labels(spec)
    if spec.templating not in ("", TEMPLATING):
        raise InvalidArgument(
            f"template driver {spec.templating!r} is not supported: use {TEMPLATING}, or no driver for a plain {noun}"
        )
    validate_data(kind_of(spec), spec.data)


def validate_labels(spec: SecretOrConfigSpec) -> None:
    """Raise ResourceExhausted for labels above MAX_LABELS, and InvalidArgument for text that cannot be encoded."""
    try:
        size = len(dump(replace(spec, data=b"")))
    except ValueError as error:
        raise InvalidArgument(f"a label has text that cannot be encoded: {error}") from error
    if size > MAX_LABELS:
        raise ResourceExhausted(
            f"the labels have {format_size(size)}, and the limit is {format_size(MAX_LABELS)}: shorten the labels"
        )


def validate_data(kind: SecretOrConfigKind, data: bytes) -> None:
    noun = noun_of(kind)
    if not 0 < len(data) < MAX_DATA[noun]:
        raise InvalidArgument(f"{noun} data must be larger than 0 and less than {MAX_DATA[noun]} bytes")


def validate_references(container: ContainerSpec) -> None:
    """Check the references' ids, names, targets, owners and modes."""
    taken = {mount.target: f"a mount at {mount.target}" for mount in container.mounts}
    for reference in references_of(container):
        kind, item_id = key_of(reference)
        noun, name = noun_of(kind), name_of(reference)
        if not item_id or not name:
            raise InvalidArgument(f"malformed {noun} reference: it needs both the {noun}'s id and its name")
        what = f"{noun} '{name}'"
        _validate_file(what, reference.file)
        target = target_of(reference)
        if target in taken:
            raise InvalidArgument(f"{what} and {taken[target]} have a conflicting target: '{target}'")
        taken[target] = what


def _validate_file(what: str, file: FileTarget) -> None:
    if not file.name.strip("/"):
        raise InvalidArgument(f"malformed reference to {what}, invalid target file name provided: {file.name!r}")
    if "\0" in file.name or basename(file.name) in ("", ".") or ".." in file.name.split("/"):
        raise InvalidArgument(
            f"the target of {what}, {file.name!r}, is not a file path: leave out '..', and end it with the file's name"
        )
    for field, value in (("uid", file.uid), ("gid", file.gid)):
        if not _NUMBER.fullmatch(value) or int(value) > _MAX_OWNER:
            raise InvalidArgument(f"the {field} of {what}, {value!r}, is not a valid id: write it like 1000")
    if not 0 <= file.mode <= _MAX_MODE:
        raise InvalidArgument(f"the mode of {what} must be from 0 to 0777, not {file.mode:#o}")
