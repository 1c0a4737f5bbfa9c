"""The controllers of a leader, in the order in which they run."""

from collections.abc import Callable, Sequence

from core.ids import IdSource
from manager.allocator import Allocator
from manager.autoscaler.controller import Autoscaler
from manager.autoscaler.readings import Readings
from manager.ca import RootRotator
from manager.certificates.keeper import CertificateKeeper
from manager.dispatcher import Orphans
from manager.images.keeper import ImageKeeper
from manager.orchestrator import (
    CanarySupervisor,
    ConstraintEnforcer,
    Controller,
    GlobalOrchestrator,
    JobOrchestrator,
    Reaper,
    Rebalancer,
    ReplicatedOrchestrator,
    SidecarOrchestrator,
    Starter,
    StartOrder,
    UpdateSupervisor,
    VersionReaper,
)
from manager.orchestrator.canary import Traffic
from manager.orchestrator.cron import CronScheduler
from manager.orchestrator.leases import Leases
from manager.orchestrator.path_keeper import PathKeeper
from manager.orchestrator.router_keeper import RouterKeeper
from manager.orchestrator.volume_keeper import VolumeKeeper
from manager.paths.advice import access_of
from manager.routing.traffic import ServiceTraffic
from manager.scheduler import Scheduler
from manager.volumes.placement import VolumePlacement


def new_controllers(
    ids: IdSource,
    is_suspect: Callable[[str], bool],
    traffic: Traffic = lambda service_id: ServiceTraffic(),
    readings: Readings | None = None,
) -> Sequence[Controller]:
    """Return new controllers. `is_suspect` returns whether the connection to a node is broken."""
    return (
        Orphans(),
        RootRotator(),
        ConstraintEnforcer(),
        VolumeKeeper(ids),
        PathKeeper(ids),
        RouterKeeper(ids),
        Autoscaler(readings or Readings(), traffic, is_suspect),
        CanarySupervisor(ids, traffic),
        ReplicatedOrchestrator(ids),
        GlobalOrchestrator(ids),
        Leases(),
        JobOrchestrator(ids),
        CronScheduler(is_suspect),
        UpdateSupervisor(ids),
        Rebalancer(ids),
        SidecarOrchestrator(ids),
        Starter(),
        StartOrder(),
        Allocator(),
        Scheduler(is_suspect, homes=VolumePlacement(ids), find_paths=access_of),
        Reaper(),
        VersionReaper(),
        ImageKeeper(),
        CertificateKeeper(ids),
    )
