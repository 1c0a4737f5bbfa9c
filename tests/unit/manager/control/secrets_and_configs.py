"""Secrets and configs in tests of the control API."""

from dataclasses import replace

import pytest

from core.errors import (
    InvalidArgument,
    PyswarmError,
)
from core.model import (
    Config,
    ConfigReference,
    ConfigSpec,
    ContainerSpec,
    FileTarget,
    Mount,
    Secret,
    SecretOrConfigKind,
    SecretOrConfigSpec,
    SecretReference,
    SecretSpec,
    Service,
    TaskSpec,
    UpdateState,
    UpdateStatus,
)
from core.model.secrets_and_configs import name_of, references_of
from tests.support.memory.control_world import ControlWorld

KINDS: list[SecretOrConfigKind] = [Secret, Config]
UNDER_WAY = (UpdateState.UPDATING, UpdateState.PAUSED, UpdateState.ROLLBACK_STARTED, UpdateState.ROLLBACK_PAUSED)


def make(kind: SecretOrConfigKind, name: str = "one", data: bytes = b"data", **fields: object) -> SecretOrConfigSpec:
    spec: SecretOrConfigSpec = SecretSpec(name, data=data) if kind is Secret else ConfigSpec(name, data=data)
    return replace(spec, **fields)


async def create(
    world: ControlWorld, kind: SecretOrConfigKind = Secret, name: str = "one", data: bytes = b"data"
) -> str:
    return await world.control.create_object(
        kind(spec=make(kind, name, data)), f"make {kind.__name__} {name[:40]}".encode()
    )


async def get(world: ControlWorld, kind: SecretOrConfigKind, ref: str) -> Secret | Config:
    return await world.control.get_object(kind, ref)


async def set_state(world: ControlWorld, service: Service, state: UpdateState) -> None:
    status = UpdateStatus(state)
    await world.change(lambda tx: tx.update(replace(tx.service(service.id), update_status=status)))


def using(
    secrets: list[tuple[str, str, str]] | None = None,
    configs: list[tuple[str, str, str]] | None = None,
    mounts: tuple[Mount, ...] = (),
    **file: object,
) -> TaskSpec:
    """Return a task spec that refers to secrets and configs, each given as (id, name, target)."""
    container = ContainerSpec(
        image="nginx",
        secrets=tuple(SecretReference(i, n, FileTarget(t, **file)) for i, n, t in secrets or []),
        configs=tuple(ConfigReference(i, n, FileTarget(t, **file)) for i, n, t in configs or []),
        mounts=mounts,
    )
    return TaskSpec(container=container)


def used_by(service: Service) -> dict[str, str]:
    """Return the name and the id of each secret and config of the service."""
    container = service.spec.task.container
    ids = [*(item.secret_id for item in container.secrets), *(item.config_id for item in container.configs)]
    return dict(zip(map(name_of, references_of(container)), ids, strict=True))


async def refused(call, words: str, kind: type[PyswarmError] = InvalidArgument) -> None:
    with pytest.raises(kind, match=words):
        await call
