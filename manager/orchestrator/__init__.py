"""Controllers that turn services into tasks: scaling, restarts, rolling updates and the removal of old tasks.

The controllers derive their state from stored objects. For example, they count the restarts of a slot from its stored
tasks. A new leader therefore continues where the previous one stopped.
"""

from manager.orchestrator.bypass import Bypasses
from manager.orchestrator.enforcer import ConstraintEnforcer
from manager.orchestrator.global_services import GlobalOrchestrator
from manager.orchestrator.moves import Mover
from manager.orchestrator.reaper import Reaper
from manager.orchestrator.rebalance import Rebalancer
from manager.orchestrator.replicated import ReplicatedOrchestrator
from manager.orchestrator.start_order import StartOrder
from manager.orchestrator.starter import Starter
from manager.orchestrator.stop_order import StopOrder
from manager.orchestrator.update import UpdateSupervisor
from manager.orchestrator.versions import VersionReaper

__all__ = [
    "Bypasses",
    "ConstraintEnforcer",
    "GlobalOrchestrator",
    "Mover",
    "Reaper",
    "Rebalancer",
    "ReplicatedOrchestrator",
    "StartOrder",
    "Starter",
    "StopOrder",
    "UpdateSupervisor",
    "VersionReaper",
]
