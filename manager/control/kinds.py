"""How the control API lists, creates and removes each kind of object.

CONTRIBUTING.md lists the steps for a new kind.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from core.errors import InvalidArgument
from core.model import (
    AttachedContainer,
    BackupTarget,
    BackupTargetSpec,
    Certificate,
    Cluster,
    Config,
    Environment,
    Gateway,
    HostPath,
    Image,
    Network,
    Node,
    Notifier,
    Release,
    Router,
    Secret,
    Service,
    StoreObject,
    Task,
    Team,
    User,
    Volume,
)
from manager.control import filters
from manager.control.api import Filters
from manager.control.filters import Selection
from manager.notifications import notifiers
from manager.routing.certificates import commands as certificates
from manager.state.store import STORED, Transaction, View
from manager.state.store.kinds import (
    without_client_secret,
    without_key,
    without_private_keys,
    without_router_keys,
    without_url,
    without_values,
)
from manager.storage import targets
from manager.storage.paths import commands as paths
from manager.storage.volumes import commands
from manager.teams import gateway, policy, teams, users
from manager.transactions import networks, objects, secrets_and_configs
from manager.transactions.cluster import without_keys
from manager.validation import validate_network_spec, validate_secret_or_config_spec
from manager.validation.checks import check_size


@dataclass(frozen=True)
class Writes:
    """How `create_object`, `update_object` and `remove_object` change one kind."""

    validate: Callable[[Any], None]
    """Checks a spec without the state of the cluster."""
    create: Callable[[Transaction, str, Any], None]
    """Takes the new id and the spec."""
    remove: Callable[[Transaction, str], None]
    """Takes a user's reference."""
    update: Callable[[Transaction, Any], None] | None = None
    """Takes the object with its new spec."""


@dataclass(frozen=True)
class ControlKind[T: StoreObject]:
    kind: type[T]
    select: Callable[[View, Filters], Selection[T]] | None = None
    """Applies the list filters. None for the filters `id`, `name` and `label`."""
    public: Callable[[T], T] | None = None
    """Returns an object without its confidential parts."""
    writes: Writes | None = None
    """None if only the cluster, or calls with further arguments, create and remove such objects."""


def _checked_writes[T: StoreObject](
    kind: type[T],
    check_new: Callable[[View, Any], None],
    check_unused: Callable[[View, T], None] | None = None,
    may_change: bool = False,
) -> Writes:
    """Return the writes of a kind whose objects are stored as given, and deleted at once."""
    return Writes(
        check_size,
        lambda tx, new_id, spec: objects.create(tx, kind, new_id, spec, check_new),
        lambda tx, ref: objects.remove(tx, kind, ref, check_unused),
        (lambda tx, item: objects.update(tx, item, check_new)) if may_change else None,
    )


def _secret_or_config_writes(kind: type[Secret] | type[Config]) -> Writes:
    return Writes(
        validate_secret_or_config_spec,
        secrets_and_configs.create,
        lambda tx, ref: secrets_and_configs.remove(tx, kind, ref),
    )


def _check_target(view: View, spec: BackupTargetSpec) -> None:
    policy.check_settings(view, spec)
    commands.check_target(view, spec)


_ALL: tuple[ControlKind[Any], ...] = (
    ControlKind(Cluster, public=without_keys),
    ControlKind(Node, filters.filter_nodes),
    ControlKind(
        Network,
        filters.filter_stored_networks,
        writes=Writes(validate_network_spec, networks.create_network, networks.remove_network),
    ),
    ControlKind(Service, filters.filter_services),
    ControlKind(
        Secret,
        filters.secret_or_config_filter(Secret),
        secrets_and_configs.without_data,
        _secret_or_config_writes(Secret),
    ),
    ControlKind(Config, filters.secret_or_config_filter(Config), writes=_secret_or_config_writes(Config)),
    ControlKind(Task, filters.filter_tasks),
    ControlKind(AttachedContainer),
    ControlKind(Volume, filters.filter_volumes),
    ControlKind(
        BackupTarget, writes=_checked_writes(BackupTarget, _check_target, targets.check_unused, may_change=True)
    ),
    ControlKind(Image, public=without_key),
    ControlKind(HostPath, writes=Writes(paths.check_spec, paths.adopt, paths.forget)),
    ControlKind(Router, public=without_router_keys),
    ControlKind(
        Certificate, public=without_private_keys, writes=Writes(check_size, certificates.request, certificates.remove)
    ),
    ControlKind(Release),
    ControlKind(Environment, public=without_values),
    ControlKind(Notifier, public=without_url, writes=_checked_writes(Notifier, notifiers.check_new)),
    ControlKind(Team, writes=_checked_writes(Team, teams.check_spec, teams.check_unused, may_change=True)),
    ControlKind(User, writes=_checked_writes(User, users.check_spec, may_change=True)),
    ControlKind(
        Gateway, public=without_client_secret, writes=_checked_writes(Gateway, gateway.check_spec, may_change=True)
    ),
)
CONTROLLED: Mapping[type[Any], ControlKind[Any]] = {item.kind: item for item in _ALL}


def select[T: StoreObject](view: View, kind: type[T], wanted: Filters) -> Selection[T]:
    """Raises InvalidArgument for an unknown filter."""
    own = CONTROLLED[kind].select
    return own(view, wanted) if own is not None else filters.filter_objects(view, kind, wanted)


def writes_of(kind: type[Any]) -> Writes:
    """Raises InvalidArgument if the kind has no `writes`."""
    writes = CONTROLLED[kind].writes
    if writes is None:
        raise InvalidArgument(f"this call cannot create or remove a {STORED[kind].noun}: use the calls for this kind")
    return writes
