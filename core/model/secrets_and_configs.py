"""Functions for secrets and configs."""

from collections.abc import Mapping
from dataclasses import replace
from posixpath import join, normpath
from typing import TypeVar

from core.model.container import ConfigReference, ContainerSpec, SecretReference
from core.model.objects import Config, Secret
from core.model.spec import ConfigSpec, SecretSpec

SECRETS_FOLDER = "/run/secrets"
"""The relative target path of a secret starts in this folder. The relative target path of a config starts in /."""

SecretOrConfig = Secret | Config
SecretOrConfigKind = type[Secret] | type[Config]
SecretOrConfigSpec = SecretSpec | ConfigSpec
Reference = SecretReference | ConfigReference
R = TypeVar("R", SecretReference, ConfigReference)
SecretOrConfigKey = tuple[SecretOrConfigKind, str]
"""The kind and the id of a secret or config."""


def noun_of(kind: SecretOrConfigKind) -> str:
    """Return `secret` or `config`."""
    return kind.__name__.lower()


def kind_of(spec: SecretOrConfigSpec) -> SecretOrConfigKind:
    return Secret if isinstance(spec, SecretSpec) else Config


def with_data(item: SecretOrConfig, data: bytes) -> SecretOrConfig:
    if isinstance(item, Secret):
        return replace(item, spec=replace(item.spec, data=data))
    return replace(item, spec=replace(item.spec, data=data))


def with_labels(item: SecretOrConfig, labels: Mapping[str, str]) -> SecretOrConfig:
    if isinstance(item, Secret):
        return replace(item, spec=replace(item.spec, labels=labels))
    return replace(item, spec=replace(item.spec, labels=labels))


def referring_to(reference: R, item_id: str) -> R:
    if isinstance(reference, SecretReference):
        return replace(reference, secret_id=item_id)
    return replace(reference, config_id=item_id)


def key_of(item: SecretOrConfig | Reference) -> SecretOrConfigKey:
    """Return the key of a secret or config. `item` is the secret or config itself, or a reference to it."""
    if isinstance(item, SecretReference):
        return Secret, item.secret_id
    if isinstance(item, ConfigReference):
        return Config, item.config_id
    return type(item), item.id


def name_of(reference: Reference) -> str:
    return reference.secret_name if isinstance(reference, SecretReference) else reference.config_name


def references_of(container: ContainerSpec) -> tuple[Reference, ...]:
    return (*container.secrets, *container.configs)


def target_of(reference: Reference) -> str:
    """Return the absolute path of the file in the container."""
    folder = SECRETS_FOLDER if isinstance(reference, SecretReference) else "/"
    return "/" + normpath(join(folder, reference.file.name)).lstrip("/")
