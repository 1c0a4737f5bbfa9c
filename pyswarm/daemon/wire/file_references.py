"""References to the secrets and configs that a container gets as files."""

from core.errors import InvalidArgument
from core.model import ConfigReference, FileTarget, SecretReference
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.json_types import Json

_MAX_MODE = 2**32 - 1


def read_secret_reference(fields: Fields) -> SecretReference:
    return SecretReference(
        secret_id=fields.text("SecretID"),
        secret_name=fields.text("SecretName"),
        file=_read_file(fields.child("File")),
    )


def show_secret_reference(reference: SecretReference) -> Json:
    return {
        "File": _show_file(reference.file),
        "SecretID": reference.secret_id,
        "SecretName": reference.secret_name,
    }


def read_config_reference(fields: Fields) -> ConfigReference:
    # An empty `Runtime` object must be refused too, but `Fields.refuse` would accept it.
    if fields.child("Runtime") is not None:
        raise InvalidArgument(f"{fields.name('Runtime')} is not supported by pyswarm yet: use File instead")
    return ConfigReference(
        config_id=fields.text("ConfigID"),
        config_name=fields.text("ConfigName"),
        file=_read_file(fields.child("File")),
    )


def show_config_reference(reference: ConfigReference) -> Json:
    return {
        "File": _show_file(reference.file),
        "ConfigID": reference.config_id,
        "ConfigName": reference.config_name,
    }


def _read_file(fields: Fields | None) -> FileTarget:
    """Return the target file. Its default owner is root, as with the docker command."""
    if fields is None:
        return FileTarget()
    return FileTarget(
        name=fields.text("Name"),
        uid=fields.text("UID") or "0",
        gid=fields.text("GID") or "0",
        mode=fields.integer("Mode", high=_MAX_MODE),
    )


def _show_file(file: FileTarget) -> Json:
    return {"Name": file.name, "UID": file.uid, "GID": file.gid, "Mode": file.mode}
