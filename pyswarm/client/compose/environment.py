"""Resolves the environment variables of a service: its env files, and variables without a value."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from pyswarm.client.compose.document import Place, StackError, Table
from pyswarm.client.inputs.env_file import EnvFileError, read_env_file


def with_environment(service: Table, name: str, folder: Path, environment: Mapping[str, str]) -> Table:
    """Add the variables of the service's env files to its own variables, and return the service.

    The service's own variables take precedence. If such a variable has no value, its value comes from `environment`.
    """
    own = service.get("environment")
    if "env_file" not in service and not isinstance(own, Table):
        return service
    result = Table(
        own.place if isinstance(own, Table) else service.place_of("env_file"), getattr(own, "replaces", False)
    )
    files = service.pop("env_file", None)
    for file in files or ():
        for variable in _read(file, service.place_of("env_file"), name, folder):
            key, _, value = variable.partition("=")
            result.put(key, value)
    if isinstance(own, Table):
        for key, value in own.items():
            result.put(key, environment.get(key) if value is None else value, own.places[key])
    service.put("environment", result, result.place)
    return service


def _read(file: Mapping[str, Any], place: Place, name: str, folder: Path) -> list[str]:
    path = folder / file["path"]
    if not path.exists() and file.get("required") in (False, "false"):
        return []
    try:
        return read_env_file(str(path))
    except EnvFileError as error:
        raise StackError(place, f"services.{name}.env_file", error.message) from None
