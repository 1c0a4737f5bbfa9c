"""Secrets and configs, and functions that handle both kinds."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from posixpath import join, normpath

from core.model.container import ConfigReference, ContainerSpec, SecretReference
from core.model.meta import Meta
from core.model.spec import ConfigSpec, SecretSpec

SECRETS_FOLDER = "/run/secrets"
"""The relative target path of a secret starts in this folder. The relative target path of a config starts in /."""


@dataclass(frozen=True, slots=True)
class Secret:
    """One version of a secret. The secret's name refers to the newest version."""

    id: str = ""
    meta: Meta = field(default_factory=Meta)
    spec: SecretSpec = field(default_factory=SecretSpec)
    revision: int = 1
    superseded_by: str = ""
    """The id of the next version, if any."""


@dataclass(frozen=True, slots=True)
class Config:
    """Like Secret, but users can read the data."""

    id: str = ""
    meta: Meta = field(default_factory=Meta)
    spec: ConfigSpec = field(default_factory=ConfigSpec)
    revision: int = 1
    superseded_by: str = ""


SecretOrConfig = Secret | Config
SecretOrConfigKind = type[Secret] | type[Config]
SecretOrConfigSpec = SecretSpec | ConfigSpec
Reference = SecretReference | ConfigReference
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
        return replace(item, spec=replace(item.spec, labels=frozendict(labels)))
    return replace(item, spec=replace(item.spec, labels=frozendict(labels)))


def referring_to[R: (SecretReference, ConfigReference)](reference: R, item_id: str) -> R:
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
