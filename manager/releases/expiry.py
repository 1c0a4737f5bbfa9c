"""Gives a stack a ttl, and removes the stack when it has passed.

Only a new stack can get a ttl, and only volumes that its deployments have introduced are deleted. So a mistaken name or
flag cannot delete data that was there before.
"""

from collections.abc import Iterable
from contextlib import suppress

from core.clock import SECOND
from core.errors import FailedPrecondition, InvalidArgument, PyswarmError
from core.ids import IdSource
from core.model import (
    Config,
    Environment,
    Expiry,
    Network,
    ReleaseCause,
    ReleaseRequest,
    Secret,
    Service,
    ServiceSpec,
    Volume,
    VolumeAction,
    VolumeCommand,
)
from core.settings.labels import STACK
from core.settings.one_offs import OF_STACK
from core.settings.releases import Cause
from core.settings.stacks import has_prefix, is_in_stack
from core.settings.unnamed_volumes import is_unnamed
from core.units import format_duration
from manager.rules.bindings import users_of
from manager.rules.mounts import Mounted, mounted_by
from manager.rules.releases import active_release, count_of, has_volume, services_of
from manager.rules.tasks import is_dead
from manager.state.store import Transaction, View
from manager.storage.volumes import commands
from manager.transactions.services import delete_service
from manager.transactions.stack_objects import remove_stack_object
from manager.transactions.superseding import set_expiry, supersede

_MOST_SLOTS = 100
_RETRY_PAUSE = 3600 * SECOND
_SHORTEST, _LONGEST = 60 * SECOND, 365 * 24 * 3600 * SECOND


def next_expiry(
    view: View, request: ReleaseRequest, former: Expiry | None, specs: Iterable[ServiceSpec], now: int
) -> Expiry | None:
    """Return the stack's expiry after the request, which gives it `specs`. Raise an error if its ttl is refused."""
    if request.options.is_restart:
        return former
    stack, ttl = request.stack, former.ttl if former and request.is_rollback else request.ttl
    if former and ttl is None:
        raise FailedPrecondition(
            f"stack {stack} has a ttl, after which it is removed with its data: deploy it with "
            f"--ttl {format_duration(former.ttl)} again, or with --ttl 0 to keep it without a limit"
        )
    if not ttl:
        return None
    if not _SHORTEST <= ttl <= _LONGEST:
        raise InvalidArgument(f"invalid ttl {format_duration(ttl)}: use 1m to 8760h, or 0 for none")
    current = [service.spec for service in services_of(view, stack).values()]
    if not former and (current or any(is_in_stack(stack, item.spec.name, item.labels) for item in view.all(Volume))):
        raise FailedPrecondition(
            f"stack {stack} has services or volumes, and no ttl. A ttl would delete their data, so only a new stack "
            f"can get one: choose another name, or first delete this one with `pyswarm stack rm --volumes {stack}`"
        )
    (own, external), known = _volumes(stack, specs), set(former.volumes if former else ())
    for name in sorted(own - known - _volumes(stack, current)[0]):
        if has_volume(view, name):
            raise FailedPrecondition(
                f"volume {name} exists already, and the ttl would delete its data: declare it as external to keep "
                f"it, or first delete it with `pyswarm volume rm {name}`"
            )
    return Expiry(ttl, now + ttl, tuple(sorted((known | own) - external)))


def _volumes(stack: str, specs: Iterable[ServiceSpec]) -> tuple[set[str], set[str]]:
    """Return the names of the stack's own volumes in `specs`, and those of the others."""
    own: set[str] = set()
    others: set[str] = set()
    for spec in specs:
        for item in _mounted_in_all_slots(spec):
            if is_in_stack(stack, item.name, item.labels):
                own.add(item.name)
            else:
                others.add(item.name)
    return own - others, others


def _mounted_in_all_slots(spec: ServiceSpec) -> list[Mounted]:
    service = Service(spec=spec)
    of_first_slot = list(mounted_by(service, 1))
    if not any(item.is_per_slot for item in of_first_slot):
        return of_first_slot
    slots = count_of(spec)
    if slots > _MOST_SLOTS:
        raise InvalidArgument(f"with a ttl, at most {_MOST_SLOTS} replicas of a service can have their own volumes")
    return [item for slot in range(1, slots + 1) for item in mounted_by(service, slot)]


def remove_expired(tx: Transaction, stack: str, expiry: Expiry, ids: IdSource, now: int) -> None:
    """Remove what can be removed now. End the expiry, unless volumes wait for tasks or nodes.

    Objects that other services use are kept. A failed deletion of a volume is repeated each hour.
    """
    if (release := active_release(tx, stack)) is not None:
        supersede(tx, release, ReleaseCause(Cause.CHANGED, "the stack's ttl has passed"))
    for service in list(tx.services()):
        labels = service.spec.labels
        if has_prefix(stack, service.spec.name) and labels.get(STACK, labels.get(OF_STACK)) == stack:
            delete_service(tx, service, "the cluster (the stack's ttl has passed)")
    items: list[Secret | Config | Network] = [*tx.secrets(), *tx.configs(), *tx.networks()]
    for item in items:
        with suppress(PyswarmError):  # it is in use, or was removed with another version
            if is_in_stack(stack, item.spec.name, item.spec.labels):
                remove_stack_object(tx, type(item), item.id)
    if environment := tx.named(Environment, stack):
        tx.delete(Environment, environment.id)
    _remove_volumes(tx, stack, expiry, ids, now)


def _remove_volumes(tx: Transaction, stack: str, expiry: Expiry, ids: IdSource, now: int) -> None:
    """Delete the stack's volumes once its tasks have stopped. End the expiry when none is left."""
    unnamed = (item.spec.name for item in tx.all(Volume) if is_unnamed(item.spec.name))
    names = (*expiry.volumes, *(name for name in unnamed if has_prefix(stack, name)))
    left = [name for name in names if _is_left(tx, stack, name)]
    if not left:
        set_expiry(tx, stack, None)
        return
    stopping = (task for task in tx.tasks() if task.node_id and not is_dead(task) and not tx.service(task.service_id))
    has_stopping_tasks = any(has_prefix(stack, task.service_name) for task in stopping)
    for name in () if has_stopping_tasks else left:
        volume, mark = tx.named(Volume, name), tx.mark
        try:
            if _is_due(volume, now):
                commands.apply(tx, VolumeCommand(VolumeAction.REMOVE, name), ids(), now)
        except PyswarmError:  # its node is down, or it is being moved
            tx.rollback(mark)


def _is_due(volume: Volume | None, now: int) -> bool:
    """Return whether to ask the nodes to delete the volume."""
    if volume is None:
        return True
    return not volume.removed and (not volume.removal_error or now >= volume.meta.updated_at + _RETRY_PAUSE)


def _is_left(view: View, stack: str, name: str) -> bool:
    volume = view.named(Volume, name)
    if volume is not None and not volume.removed and volume.labels.get(STACK) != stack:
        return False
    return has_volume(view, name) and not users_of(view, name)
