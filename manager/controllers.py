"""The controllers of a leader, in the order in which they run. Those that change specs precede the orchestrators."""

from collections.abc import Callable, Sequence

from core.ids import IdSource
from manager.allocator import Allocator
from manager.ca import RootRotator
from manager.dispatcher import Orphans, Silences
from manager.images.keeper import ImageKeeper
from manager.orchestrator import (
    Bypasses,
    ConstraintEnforcer,
    GlobalOrchestrator,
    Mover,
    Reaper,
    Rebalancer,
    ReplicatedOrchestrator,
    Starter,
    StartOrder,
    StopOrder,
    UpdateSupervisor,
    VersionReaper,
)
from manager.releases.smoke_tests import SmokeTestMarks
from manager.releases.trial_supervisor import TrialSupervisor
from manager.routing.certificates.keeper import CertificateKeeper
from manager.routing.router_keeper import RouterKeeper
from manager.routing.traffic import ServiceTraffic, Traffic
from manager.scheduler import Scheduler
from manager.state.controller_runner import Controller
from manager.storage.paths.keeper import PathKeeper
from manager.storage.placement import DataPlacement
from manager.storage.volumes.keeper import VolumeKeeper
from manager.workloads.autoscaler.controller import Autoscaler
from manager.workloads.autoscaler.readings import Readings
from manager.workloads.cron import CronScheduler
from manager.workloads.jobs import JobOrchestrator
from manager.workloads.one_offs import Leases
from manager.workloads.sidecars import SidecarOrchestrator


def new_controllers(
    ids: IdSource,
    is_suspect: Callable[[str], bool],
    traffic: Traffic = lambda service_id: ServiceTraffic(),
    readings: Readings | None = None,
) -> Sequence[Controller]:
    """Return new controllers. `is_suspect` returns whether the connection to a node is broken."""
    return (
        Silences(),
        Orphans(),
        RootRotator(),
        ConstraintEnforcer(ids),
        VolumeKeeper(ids),
        PathKeeper(ids),
        RouterKeeper(ids),
        Autoscaler(readings or Readings(), traffic, is_suspect),
        TrialSupervisor(ids, traffic),
        StopOrder(),
        ReplicatedOrchestrator(ids),
        Mover(ids),
        GlobalOrchestrator(ids),
        Leases(),
        JobOrchestrator(ids),
        CronScheduler(is_suspect),
        UpdateSupervisor(ids),
        Rebalancer(ids),
        SidecarOrchestrator(ids),
        Bypasses(),
        Starter(ids),
        StartOrder(),
        SmokeTestMarks(),
        Allocator(),
        Scheduler(is_suspect, storage=DataPlacement(ids)),
        Reaper(),
        VersionReaper(),
        ImageKeeper(),
        CertificateKeeper(ids),
    )
