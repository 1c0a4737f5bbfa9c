"""The references of a service's spec to secrets and configs, whose keys differ only in the noun."""

from collections.abc import Iterator, Mapping
from typing import Literal

from pyswarm.common import api

NOUNS = ("secret", "config")
LIST_KEY: Mapping[str, Literal["Secrets", "Configs"]] = {"secret": "Secrets", "config": "Configs"}
ID_KEY: Mapping[str, Literal["SecretID", "ConfigID"]] = {"secret": "SecretID", "config": "ConfigID"}
NAME_KEY: Mapping[str, Literal["SecretName", "ConfigName"]] = {"secret": "SecretName", "config": "ConfigName"}


def new_reference(noun: str, name: str, file: api.FileTarget) -> api.Reference:
    return {"SecretName": name, "File": file} if noun == "secret" else {"ConfigName": name, "File": file}


def file_references(spec: api.ServiceSpec) -> Iterator[tuple[str, api.Reference]]:
    """Yield the noun and the reference of each secret of the spec, and then of each config."""
    for noun in NOUNS:
        for reference in spec["TaskTemplate"]["ContainerSpec"].get(LIST_KEY[noun]) or ():
            yield noun, reference
