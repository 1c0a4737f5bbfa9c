"""Transactions that change secrets and configs.

The data of a secret or config never changes. New data becomes a new version, to which the name then refers.
"""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace

from core.codec import dump
from core.errors import FailedPrecondition, InvalidArgument, NotFound, OutOfSequence
from core.model import (
    BackupTarget,
    Config,
    Meta,
    Secret,
    SecretOrConfig,
    SecretOrConfigKey,
    SecretOrConfigKind,
    SecretOrConfigSpec,
    Service,
    ServiceSpec,
)
from core.model.container import ConfigReference, SecretReference
from core.model.secrets_and_configs import key_of, kind_of, noun_of, referring_to, with_data, with_labels
from core.settings.route_responses import parse_page
from core.words import pluralize
from manager.orchestrator.update_status import is_under_way
from manager.routing.certificates.secret_checks import uses_of
from manager.routing.pages import services_with_page
from manager.routing.passwords import protected_by
from manager.rules.teams import shown_beside
from manager.state.store import Transaction, View, lookup
from manager.teams import policy
from manager.teams.quota import within_quota
from manager.transactions import objects
from manager.transactions.references import refers, users_of, versions_of
from manager.transactions.services import with_spec
from manager.transactions.superseding import note_change
from manager.transactions.trials import store_update

_MAX_CHANGE = 512 << 10
"""The maximum size of one transaction's changes in bytes. An entry of the Raft log can have 1 MiB."""


def without_data(secret: Secret) -> Secret:
    """Return the secret as the API shows it, without its data."""
    return replace(secret, spec=replace(secret.spec, data=b""))


def create(tx: Transaction, new_id: str, spec: SecretOrConfigSpec) -> None:
    """Create a secret or config, unless an earlier request has created `new_id`.

    Raise AlreadyExists for a name that is in use.
    """
    policy.check_object(tx, spec)
    with within_quota(tx, spec.name):
        objects.create(tx, kind_of(spec), new_id, spec)


def update(tx: Transaction, item_id: str, version: int, spec: SecretOrConfigSpec) -> None:
    """Replace the labels of a secret or config.

    Raise NotFound for an unknown object, OutOfSequence for an outdated `version`, and InvalidArgument if `spec` changes
    anything but the labels.
    """
    item = tx.secret_or_config((kind_of(spec), item_id))
    if item is None:
        raise NotFound(f"{noun_of(kind_of(spec))} {item_id} not found")
    if item.meta.version != version:
        raise OutOfSequence
    same_template = spec.templating in ("", item.spec.templating)
    if spec.name != item.spec.name or spec.data not in (b"", item.spec.data) or not same_template:
        raise InvalidArgument("only updates to Labels are allowed")
    policy.check_object(tx, spec)
    tx.update(with_labels(item, spec.labels))


def add_version(
    tx: Transaction,
    kind: SecretOrConfigKind,
    ref: str,
    data: bytes,
    new_id: str,
    keep_services: bool = False,
    by: str = "",
) -> tuple[str, bool]:
    """Create a version with `data`. Unless `keep_services` is set, update all services that use an older version.

    Return the version's id, and whether some services did not fit into this transaction. If so, call this function
    again.

    A new version would restart a running update of a service, and overwrite the spec for its rollback. So raise
    FailedPrecondition during an update. Raise NotFound if `ref` is unknown, and InvalidArgument if it is ambiguous.
    """
    versions = versions_of(tx, lookup(tx, kind, ref))
    newest, used = versions[-1], 0
    is_new = newest.spec.data != data and tx.secret_or_config((kind, new_id)) is None
    older = {key_of(version) for version in (versions if is_new else versions[:-1])}
    users = [] if keep_services else users_of(tx, older)
    policy.check_users(tx, noun_of(kind), newest.spec.name, users)
    busy = [service for service in users if is_under_way(tx, service)]
    if busy:
        raise FailedPrecondition(
            f"{_in_use(tx, newest, busy)}. A new version cannot be created during an update or rollback of such a "
            "service: wait until the update has ended. If the update is paused, update the service again or roll it "
            "back"
        )
    if is_new:
        if kind is Config and services_with_page(tx, newest.spec.name):
            parse_page(data, newest.spec.name)
        newest, used = _supersede(tx, newest, data, new_id), len(data)
    for service in users:
        size = 2 * len(dump(service))
        if used and used + size > _MAX_CHANGE:
            return newest.id, True
        used += size
        store_update(tx, service, with_spec(service, _with_newest_version(service.spec, older, newest), None, by))
        note_change(tx, service, tx.service(service.id), by)
    return newest.id, False


def remove(tx: Transaction, kind: SecretOrConfigKind, ref: str) -> None:
    """Remove a secret or config with all its versions.

    Raise NotFound if `ref` is unknown, and InvalidArgument if it is ambiguous or a service uses the object.
    """
    item: SecretOrConfig = lookup(tx, kind, ref)
    versions = versions_of(tx, item)
    keys = {key_of(version) for version in versions}
    users = [
        service for service in tx.services() if refers(service.spec, keys) or _needs_for_rollback(tx, service, keys)
    ]
    if users:
        raise InvalidArgument(_in_use(tx, item, users))
    for service, route in uses_of(tx, [item.spec.name]) if kind is Secret else ():
        host = route.host if shown_beside(tx, item.spec.name, service.spec.name) == service.spec.name else "a route"
        raise InvalidArgument(f"{_in_use(tx, item, [service])}, as the certificate of {host}")
    for service, _ in protected_by(tx, item.spec.name) if kind is Secret else ():
        raise InvalidArgument(f"{_in_use(tx, item, [service])}, as the password of a route")
    for service in services_with_page(tx, item.spec.name) if kind is Config else ():
        raise InvalidArgument(f"{_in_use(tx, item, [service])}, as the page of a route")
    for target in tx.all(BackupTarget) if kind is Secret else ():
        if target.spec.secret.lower() == item.spec.name.lower():
            raise InvalidArgument(f"secret '{item.spec.name}' is in use by the backup target {target.spec.name}")
    for version in versions:
        tx.delete(kind, version.id)


def _needs_for_rollback(view: View, service: Service, keys: Collection[SecretOrConfigKey]) -> bool:
    former = service.previous_spec
    return former is not None and refers(former, keys) and is_under_way(view, service)


def _in_use(view: View, item: SecretOrConfig, users: Sequence[Service]) -> str:
    services = pluralize(len(users), "service")
    names = ", ".join(shown_beside(view, item.spec.name, service.spec.name) for service in users)
    return f"{noun_of(key_of(item)[0])} '{item.spec.name}' is in use by the following {services}: {names}"


def _supersede(tx: Transaction, former: SecretOrConfig, data: bytes, new_id: str) -> SecretOrConfig:
    tx.update(replace(former, superseded_by=new_id))
    made = replace(with_data(former, data), id=new_id, meta=Meta(), revision=former.revision + 1)
    tx.create(made)
    return made


def _with_newest_version(
    spec: ServiceSpec, older: Collection[SecretOrConfigKey], newest: SecretOrConfig
) -> ServiceSpec:
    container = spec.task.container
    container = replace(
        container,
        secrets=_updated_references(container.secrets, older, newest.id),
        configs=_updated_references(container.configs, older, newest.id),
    )
    return replace(spec, task=replace(spec.task, container=container))


def _updated_references[R: (SecretReference, ConfigReference)](
    references: Iterable[R], older: Collection[SecretOrConfigKey], newest_id: str
) -> tuple[R, ...]:
    return tuple(referring_to(item, newest_id) if key_of(item) in older else item for item in references)
