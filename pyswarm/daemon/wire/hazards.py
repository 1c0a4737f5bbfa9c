"""Proposed changes and their hazards. Docker's API does not have them.

Unknown objects and invalid specs are left out of a proposal, so that the change itself reports the mistake. Unknown
keys are ignored, because a newer client may send more.
"""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import replace

from core.errors import InvalidArgument, NotFound
from core.model import (
    BackupTarget,
    Config,
    Node,
    Secret,
    Service,
    ServiceSpec,
    StoreObject,
    VolumeAction,
    VolumeCommand,
)
from core.model.secrets_and_configs import key_of
from manager.hazards.proposal import Deployment, Hazard, Proposal
from manager.state.store import View, lookup
from manager.transactions.references import users_of, versions_of
from manager.validation import validate_service_spec
from pyswarm.common import api
from pyswarm.common.api.hazards import ProposedChanges
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.node import read_node_spec
from pyswarm.daemon.wire.releases import read_origin
from pyswarm.daemon.wire.service import read_service_spec
from pyswarm.daemon.wire.volumes import read_command, read_target_spec

_CHANGES = ProposedChanges.__optional_keys__
"""A proposal has at least one of these keys."""
_ACTIONS = {action.name.lower(): action for action in VolumeAction}


def read_proposal(view: View, body: object) -> Proposal:
    """Return the change in a request. Raise InvalidArgument if there is none, so that a typo does not pass as safe."""
    fields = Fields(body)
    if not any(map(fields.has, _CHANGES)):
        raise InvalidArgument("the request describes no change: give a key such as Services, Removed or Volumes")
    updated_node = _find(view, Node, fields.text("UpdatedNode"))
    if updated_node is not None:
        updated_node = replace(updated_node, spec=read_node_spec(fields.value("NodeSpec")))
    homes = {path: _find(view, Node, ref) for path, ref in fields.labels("AdoptedPaths").items()}
    target = fields.value("BackupTarget")
    is_rollback = fields.flag("Rollback")
    return Proposal(
        specs=valid_specs(map(read_service_spec, fields.items("Services"))),
        removed=_service_names(view, fields.texts("Removed")),
        restarted=[*_service_names(view, fields.texts("Restarted")), *_users_of_new_data(view, fields)],
        rebalanced=_service_names(view, fields.texts("Rebalanced")),
        starts_first=fields.flag("StartFirst"),
        stopped=_service_names(view, fields.texts("Stopped")),
        promoted=_service_names(view, fields.texts("Promoted")),
        cancelled_stack=fields.text("CancelledStack"),
        deployment=_read_deployment(fields.child("Deployment")),
        is_planned=fields.flag("Planned"),
        shares_data=fields.flag("ShareData") or is_rollback,
        is_rollback=is_rollback,
        left_data=fields.texts("LeftData"),
        volume_commands=[_read_volume_command(view, item) for item in fields.children("Volumes")],
        adopted_paths={path: node for path, node in homes.items() if node is not None},
        updated_node=updated_node,
        is_forced=fields.flag("Force"),
        removed_node=_find(view, Node, fields.text("RemovedNode")),
        volume_placement=fields.text("VolumePlacement"),
        cluster_backup=fields.text("ClusterBackup"),
        backup_target=read_target_spec(target) if target else None,
        has_added_key=fields.flag("KeyAdded"),
        removed_target=_find(view, BackupTarget, fields.text("RemovedTarget")),
    )


def valid_specs(specs: Iterable[ServiceSpec]) -> dict[str, ServiceSpec]:
    found = {}
    for spec in specs:
        with suppress(InvalidArgument):
            validate_service_spec(spec)
            found[spec.name] = spec
    return found


def _read_deployment(fields: Fields | None) -> Deployment | None:
    if fields is None:
        return None
    return Deployment(
        fields.text("Stack"),
        is_safe=fields.flag("Safe"),
        origin=read_origin(fields.child("Origin")),
        is_named_by_folder=fields.flag("NamedByFolder"),
        checkout_paths=fields.texts("CheckoutPaths"),
        checkout_files=fields.texts("CheckoutFiles"),
    )


def _read_volume_command(view: View, fields: Fields) -> VolumeCommand:
    action = fields.choice("Action", _ACTIONS, VolumeAction.UPDATE)
    if action is not VolumeAction.REMOVE:
        return read_command(action, fields.text("Name"), fields.value("Body"))
    body = fields.child("Body") or Fields({})
    node = _find(view, Node, body.text("Node")) or Node()
    return VolumeCommand(action, fields.text("Name"), node=node.id, copy_id=body.text("Copy"))


def _users_of_new_data(view: View, fields: Fields) -> Iterator[str]:
    secret = _find(view, Secret, fields.text("UpdatedSecret"))
    config = _find(view, Config, fields.text("UpdatedConfig"))
    for item in (secret, config):
        if item is not None:
            versions = {key_of(version) for version in versions_of(view, item)}
            yield from (service.spec.name for service in users_of(view, versions))


def _service_names(view: View, refs: Iterable[str]) -> list[str]:
    found = (_find(view, Service, ref) for ref in refs)
    return [service.spec.name for service in found if service is not None]


def _find[T: StoreObject](view: View, kind: type[T], ref: str) -> T | None:
    with suppress(NotFound, InvalidArgument):
        return lookup(view, kind, ref) if ref else None
    return None


def show_hazard(hazard: Hazard) -> api.Hazard:
    return {
        "Code": hazard.code,
        "Message": hazard.message,
        "Refusal": hazard.refusal,
        "Service": hazard.service,
        "Volume": hazard.volume,
    }
