"""Stores the specs that a stack's services had before the stack's last change. A config of the cluster holds the specs.

Managers store only the previous spec of each service. That is not enough to undo a deployment, because a deployment can
change only some of the services, and create or remove others.
"""

import base64
import json
import zlib
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field

from core.errors import PyswarmError
from core.settings.labels import STACK, STACK_RECORD
from core.settings.stacks import has_prefix
from pyswarm.client.compose.names import labelled
from pyswarm.client.connection import Client, path_to
from pyswarm.client.errors import OperationFailed
from pyswarm.client.lookups import objects_of, services_by_name, specs_of
from pyswarm.client.retry import with_retries
from pyswarm.common import api

_MAX_NAME = 64

Specs = Mapping[str, api.ServiceSpec | None]
"""Specs of services by the services' names. The spec is None if the service did not exist."""


@dataclass(frozen=True)
class Record:
    specs: Specs
    """The earlier specs of the services that the change affects."""
    is_finished: bool = True
    """Whether the change succeeded. If not, the next deployment keeps `specs`, and only adds services to it."""
    undone: Specs = field(default_factory=dict)
    """The specs before an unfinished rollback. They become `specs` when the rollback succeeds."""


@contextmanager
def recorded_deployment(
    client: Client, stack: str, existing: Mapping[str, api.Service], former: Record | None, specs: Specs
) -> Iterator[None]:
    """Store `specs`, run the block, and mark the record as finished if the block raises no error.

    `existing` has the stack's services, `former` is the stored record, and `specs` has the earlier specs of the
    services that the block changes. If an error occurs before any change, store the former record again.
    """
    if former and not former.is_finished:
        specs = {**specs, **former.specs}
    if not specs:
        yield
        return
    write_record(client, stack, Record(specs, is_finished=False))
    try:
        yield
    except PyswarmError:
        with suppress(PyswarmError):
            if _specs_and_updates(services_by_name(client, stack)) == _specs_and_updates(existing):
                write_record(client, stack, former)
        raise
    finished = Record(specs) if leaves_services(existing, specs) else None
    with_retries(lambda: write_record(client, stack, finished), "The deployment is not recorded as finished.")


def _specs_and_updates(services: Mapping[str, api.Service]) -> dict[str, tuple[api.ServiceSpec, str | None]]:
    """Return each service's spec and the start of its last update, which shows an update that was rolled back."""
    return {name: (item["Spec"], (item.get("UpdateStatus") or {}).get("StartedAt")) for name, item in services.items()}


def leaves_services(existing: Mapping[str, api.Service], specs: Specs) -> bool:
    """Return whether the stack still has services after a rollback to `specs`.

    If none of the stack's services existed before the change, the rollback removes all services.
    """
    return any({**specs_of(existing), **specs}.values())


def read_record(client: Client, stack: str) -> Record | None:
    found = _config(client, stack)
    return Record(**json.loads(zlib.decompress(base64.b64decode(found["Spec"]["Data"])))) if found else None


def check_record(stack: str, record: Record) -> None:
    """Raise OperationFailed if the record has a service outside the stack. Any user of the stack can write it."""
    for name, spec in (*record.specs.items(), *record.undone.items()):
        # The daemon ignores the case of keys, and uses the last of equal ones.
        fields = {key.lower(): value for key, value in (spec or {}).items()}
        labels = fields.get("labels")
        is_own = fields.get("name") == name and isinstance(labels, dict) and labels.get(STACK) == stack
        if not has_prefix(stack, name) or not (spec is None or is_own):
            raise OperationFailed(
                f"cannot return to the earlier state of {stack}, because the name or the label {STACK} of its service "
                f"{name!r} is outside the stack. Nothing was changed. Deploy the earlier files instead, or remove "
                f"this record with `pyswarm config rm {_name(stack)}`"
            )


def write_record(client: Client, stack: str, record: Record | None) -> None:
    """Replace the stored record, or remove it if `record` is None."""
    existing, name = _config(client, stack), _name(stack)
    if record is None:
        if existing:
            client.delete(path_to("/configs", name))
        return
    # A config can have only 1000 KiB, so the specs of a large stack must be compressed.
    data = base64.b64encode(zlib.compress(json.dumps(vars(record)).encode())).decode()
    if existing:
        client.post(f"/pyswarm{path_to('/configs', name)}/versions", {"Data": data, "KeepServices": True})
    else:
        client.post("/configs/create", {"Name": name, "Labels": labelled(stack, {}), "Data": data})


def _config(client: Client, stack: str) -> api.Secret | None:
    """Return the config that holds the record, or None."""
    return next((item for item in objects_of(client, "configs", stack) if item["Spec"]["Name"] == _name(stack)), None)


def _name(stack: str) -> str:
    return stack[: _MAX_NAME - len(STACK_RECORD)] + STACK_RECORD
