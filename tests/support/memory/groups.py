"""Specs and a small cluster for services with sidecars."""

from dataclasses import replace

from core.model import ServiceSpec, TaskState, UpdateState
from core.settings.sidecars import SHARES, SIDECAR_OF
from manager.orchestrator.update_status import state_of
from manager.rules.tasks import is_live
from tests.support.memory.small_cluster import SmallCluster, spec


def sidecar(name="proxy", of="web", shares="network", base: ServiceSpec | None = None, **rest) -> ServiceSpec:
    made = base or spec(None, name=name, **rest)
    return replace(made, labels={**made.labels, SIDECAR_OF: of, SHARES: shares})


class GroupCluster(SmallCluster):
    """The main service is named `web`. Tasks with the image `broken` fail at their start."""

    fewest_serving = 0
    """The lowest result of `serving` in the latest `run`."""

    def run(self, seconds: int, new_leaders=False) -> None:
        """Let the agents report once per second, one task at a time."""
        self.fewest_serving = self.serving()
        for _ in range(seconds):
            for task in list(self.store.tasks()):
                state = min(task.desired_state, TaskState.SHUTDOWN)
                if state is TaskState.COMPLETE:
                    state = TaskState.RUNNING
                if state is TaskState.RUNNING and task.spec.container.image == "broken":
                    state = TaskState.FAILED
                if task.status.state >= TaskState.ASSIGNED:
                    self.report(task.id, state)
                self.fewest_serving = min(self.fewest_serving, self.serving())
            if new_leaders:
                self.change_leader()
            self.wait(1)

    def serving(self) -> int:
        """Return the number of slots with a group in which the main task and a proxy run."""
        running = [task for task in self.store.tasks() if is_live(task) and task.status.state is TaskState.RUNNING]
        proxied = {task.main.id for task in running if task.main and task.service_name == "proxy"}
        return len({task.slot or task.node_id for task in running if task.id in proxied})

    def state(self, name: str) -> UpdateState:
        return state_of(self.named(name))

    def live_ids(self) -> set[str]:
        return {task.id for task in self.store.tasks() if is_live(task)}

    def images(self, name: str) -> list[str]:
        return [task.spec.container.image for task in self.live(self.named(name).id)]

    def set_image(self, name: str, image: str) -> None:
        service = self.named(name)
        task = replace(service.spec.task, container=replace(service.spec.task.container, image=image))
        self.update(service.id, replace(service.spec, task=task))
