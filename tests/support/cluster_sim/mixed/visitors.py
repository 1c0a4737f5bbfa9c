"""The requests to the route, and the load that they cause."""

from core.clock import SECOND
from core.model.traffic import RouteCounts
from manager.routing.traffic import ServiceTraffic
from manager.workloads.autoscaler.readings import PERIOD, TaskLoad
from tests.support.cluster_sim.mixed.addresses import Addresses
from tests.support.cluster_sim.mixed.specs import API, WEB, Image, image_of
from tests.support.cluster_sim.mixed.world import MixedWorld
from tests.support.memory.usage_reports import report_usage

_REQUESTS = 20
"""In a second."""


class Visitors:
    def __init__(self, world: MixedWorld, addresses: Addresses) -> None:
        self._world = world
        self._addresses = addresses
        self._cpus = 1.0
        self._report_requests()
        self._report_load()

    def _report_requests(self) -> None:
        self._world.after(SECOND, self._report_requests)
        fronts = self._addresses.tasks_of(WEB)
        if not fronts:
            return
        fails = any(image_of(task.spec) == Image.ERRORS for task in (*fronts, *self._addresses.tasks_of(API)))
        counts = RouteCounts(_REQUESTS, server_errors=_REQUESTS if fails else 0)
        traffic = self._world.cluster.traffic
        traffic[fronts[0].service_id] = ServiceTraffic(traffic[fronts[0].service_id].stable + counts)

    def _report_load(self) -> None:
        world = self._world
        world.after(PERIOD, self._report_load)
        if world.rng.random() < 0.2 and not world.failures_ended:
            self._cpus = world.rng.uniform(0, 3)
        load = TaskLoad(self._cpus / max(1, len(self._addresses.tasks_of(WEB))), 0)
        report_usage(world.cluster, world.sessions, lambda task: load)
