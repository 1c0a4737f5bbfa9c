"""Turns the records of deployments without a release into releases, so that `stack rollback` can undo them.

Up to version 0.7.0, the command deployed some stacks itself. It stored the earlier specs of the services that it
changed in the config `STACK.before-last-change`, as compressed JSON of the HTTP API. Each later release that changed a
spec deleted this config.
"""

import json
import zlib
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any

from core.errors import PyswarmError
from core.ids import id_from
from core.model import Config, Release, ReleasedService, ReleaseOptions, ReleaseWatch, ServiceSpec
from core.settings.labels import STACK
from core.settings.releases import Action, Revert, State
from core.settings.stacks import has_prefix, is_in_stack
from manager.releases.plan.release import pins_of
from manager.rules.release_contents import Specs, packed
from manager.rules.releases import active_release, releases_of, services_of, without_restarts
from manager.state.store import Transaction, View
from manager.transactions import secrets_and_configs

_SUFFIX = ".before-last-change"
_MAX_NAME = 64
_MAX_TEXT = 256 << 20
"""In bytes, after decompression."""
_MESSAGE = "deployed by an earlier version, without a release"

ReadSpec = Callable[[Any], ServiceSpec]
"""Reads a spec in the JSON of the HTTP API, which only the daemon knows. Raises PyswarmError."""
Record = Mapping[str, ServiceSpec | None]
"""The earlier specs by the services' names. None stands for a service that did not exist."""


def convert_stack_records(tx: Transaction, read_spec: ReadSpec) -> None:
    """Replace each record by a release. A config that no rollback could have used stays as it is."""
    for config in list(tx.configs()):
        stack = config.spec.labels.get(STACK, "")
        if config.superseded_by or config.spec.name != stack[: _MAX_NAME - len(_SUFFIX)] + _SUFFIX:
            continue
        record = _read(stack, config.spec.data, read_spec)
        if record is None or not services_of(tx, stack):
            continue
        if tx.get(Release, id_from(config.id)) is None:
            _add_release(tx, id_from(config.id), stack, record)
        with suppress(PyswarmError):  # a service mounts it
            secrets_and_configs.remove(tx, Config, config.id)


def _read(stack: str, data: bytes, read_spec: ReadSpec) -> Record | None:
    """Return None if the record is damaged, or has a service outside the stack. A user may have written it."""
    try:
        found = json.loads(zlib.decompressobj().decompress(data, _MAX_TEXT))["specs"]
        record = {name: None if spec is None else read_spec(spec) for name, spec in found.items()}
        packed(Specs({name: spec for name, spec in record.items() if spec}, {}))  # raises for invalid Unicode
    except zlib.error, ValueError, KeyError, TypeError, AttributeError, RecursionError, PyswarmError:
        return None
    return record if all(_is_own(stack, name, spec) for name, spec in record.items()) else None


def _is_own(stack: str, name: str, spec: ServiceSpec | None) -> bool:
    if spec is None:
        return has_prefix(stack, name)
    return spec.name == name and is_in_stack(stack, name, spec.labels)


def _add_release(tx: Transaction, release_id: str, stack: str, record: Record) -> None:
    releases = releases_of(tx, stack)
    number = releases[0].number + 1 if releases else 1
    if (restart := active_release(tx, stack)) is not None:  # only the newest release can be active
        tx.change(restart, number=number)
        number = restart.number
    tx.create(_release(tx, release_id, stack, number, record))


def _release(view: View, release_id: str, stack: str, number: int, record: Record) -> Release:
    """Return a release that has led from the record to the present specs. It takes over the settings of the stack."""
    present = {name: service.spec for name, service in services_of(view, stack).items()}
    earlier = {name: spec for name, spec in record.items() if spec is not None}
    releases = releases_of(view, stack)
    newest = releases[0] if releases else Release()
    succeeded = (item.number for item in without_restarts(releases) if item.state == State.SUCCEEDED)
    options = ReleaseOptions(
        is_safe=newest.options.is_safe,
        revert=Revert.NEVER,
        message=_MESSAGE,
        origin=newest.options.origin,
        may_stop_first=newest.options.may_stop_first,
    )
    return Release(
        id=release_id,
        stack=stack,
        number=number,
        state=State.SUCCEEDED,
        options=options,
        services=tuple(ReleasedService(name, _action(name, record, present)) for name in sorted({*present, *earlier})),
        specs=packed(Specs(present, earlier)),
        has_specs=True,
        pins=pins_of(present.values()),
        earlier_pins=pins_of(earlier.values()),
        previous=next(succeeded, 0),
        expiry=newest.expiry,
        watch=newest.watch and ReleaseWatch(is_over=True),
        removed=newest.removed,
    )


def _action(name: str, record: Record, present: Mapping[str, ServiceSpec]) -> Action:
    if name not in record:
        return Action.KEEP
    if name not in present:
        return Action.REMOVE
    return Action.CREATE if record[name] is None else Action.UPDATE
