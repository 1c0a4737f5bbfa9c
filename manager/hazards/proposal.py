"""The input and the result of the rules."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from core.model import BackupTarget, BackupTargetSpec, Node, Service, ServiceSpec, VolumeCommand
from core.model.releases import Origin
from core.settings.hazards import HazardCode
from core.words import shortened
from manager.state.store import View

_LONGEST_LIST = 300
"""In bytes."""


class Hazard(NamedTuple):
    code: HazardCode
    message: str
    refusal: str = ""
    """Set if the command must not continue: a sentence that says how to override this."""
    service: str = ""
    """The name of the service that it concerns, if any. A message about several comes once for each."""
    volume: str = ""


@dataclass(frozen=True)
class Deployment:
    """The options and the origin of a stack's deployment, as sent by the client."""

    stack: str
    is_safe: bool = False
    """Whether the release policy is `safe`."""
    origin: Origin | None = None
    is_named_by_folder: bool = False
    checkout_paths: Sequence[str] = ()
    """The sources of bind mounts that are in the checkout of a CI job."""
    checkout_files: Sequence[str] = ()
    """Those of them that are single files."""


@dataclass(frozen=True)
class Proposal:
    """A change that a user is about to make. Services are given by their names."""

    specs: Mapping[str, ServiceSpec] = field(default_factory=dict)
    """The valid specs of the services that are created or updated."""
    removed: Sequence[str] = ()
    stopped: Sequence[str] = ()
    restarted: Sequence[str] = ()
    rebalanced: Sequence[str] = ()
    starts_first: bool = False
    """Whether the user has given --start-first to `service rebalance`."""
    promoted: Sequence[str] = ()
    """The services whose canary updates are completed."""
    cancelled_stack: str = ""
    """The stack whose running release is cancelled."""
    deployment: Deployment | None = None
    """Set if `specs` are all services in a stack's files."""
    is_planned: bool = False
    """Whether `specs` come with a release that has a plan, so that tasks stop only for a successor."""
    shares_data: bool = False
    """Whether the user has given --share-data, or rolls back to earlier specs."""
    is_rollback: bool = False
    left_data: Sequence[str] = ()
    """The volumes that the user has named with --leave-data."""
    volume_commands: Sequence[VolumeCommand] = ()
    adopted_paths: Mapping[str, Node] = field(default_factory=dict)
    updated_node: Node | None = None
    """The node with its new spec."""
    is_forced: bool = False
    """Whether the user has given --force to `node update`."""
    removed_node: Node | None = None
    volume_placement: str = ""
    """The cluster's new default."""
    cluster_backup: str = ""
    """The new plan for the cluster's own backups."""
    backup_target: BackupTargetSpec | None = None
    """The spec of a backup target that is created or updated."""
    has_added_key: bool = False
    """Whether the user has given --key-added."""
    removed_target: BackupTarget | None = None


class ServiceChange(NamedTuple):
    old: Service | None
    new: Service


def for_services(code: HazardCode, message: str, names: Iterable[str]) -> list[Hazard]:
    return [Hazard(code, message, service=name) for name in sorted(names)]


def listed(names: Iterable[str]) -> str:
    return shortened(", ".join(sorted(names)), _LONGEST_LIST)


def service_changes(view: View, proposal: Proposal) -> Iterator[ServiceChange]:
    for name, spec in proposal.specs.items():
        old = view.service_by_name(name)
        yield ServiceChange(old, replace(old or Service(), spec=spec))


def promotions(view: View, proposal: Proposal) -> Iterator[tuple[Service, Service]]:
    """Yield each promoted service with the spec of its old tasks, and with that of its canaries."""
    for service in services_named(view, proposal.promoted):
        if service.trial is not None and service.previous_spec is not None:
            yield replace(service, spec=service.previous_spec), service


def services_named(view: View, names: Sequence[str]) -> list[Service]:
    found = (view.service_by_name(name) for name in dict.fromkeys(names))
    return [service for service in found if service is not None]
