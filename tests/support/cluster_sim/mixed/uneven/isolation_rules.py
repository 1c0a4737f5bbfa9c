"""A fault of one node harms only that node's tasks.

Tasks on the other nodes start, and are not stopped. No node keeps sending clients to a task that it cannot reach, while
another task could serve them.
"""

from collections.abc import Hashable, Iterator

from core.clock import SECOND
from core.model import NetworkPeer, Task, TaskState
from core.settings import autoscale
from manager.state.store import Commit
from tests.support.cluster_sim.log_rules import is_live
from tests.support.cluster_sim.mixed.announcements import Announcements
from tests.support.cluster_sim.mixed.specs import is_in_stack
from tests.support.cluster_sim.mixed.uneven.agent import UnevenAgent
from tests.support.cluster_sim.mixed.uneven.chores import PREVIEW
from tests.support.cluster_sim.mixed.uneven.clients import choices_of
from tests.support.cluster_sim.mixed.uneven.faults import UnevenFaults
from tests.support.cluster_sim.mixed.uneven.world import UnevenWorld
from worker.network.plan import own_address

_PERIOD = 5 * SECOND
_LONGEST_START = 120 * SECOND
"""This includes the pull of a large image, and a silent node's grace period."""
_LONGEST_LOSS = 15 * SECOND
"""For so long, clients may go to a task that they cannot reach. This includes slow updates of a node's networks."""


class _Durations:
    """Measures for how long problems last."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._since: dict[Hashable, int] = {}

    def overdue(self, problems: list, now: int) -> list:
        """Take all present problems, and return those that have lasted for the limit."""
        self._since = {problem: self._since.get(problem, now) for problem in problems}
        return [problem for problem, since in self._since.items() if now - since >= self._limit]


class IsolationRules:
    def __init__(self, world: UnevenWorld, announcements: Announcements, faults: UnevenFaults) -> None:
        self._world = world
        self._story = world.story
        self._announcements = announcements
        self._faults = faults
        self._starts = _Durations(_LONGEST_START)
        self._losses = _Durations(_LONGEST_LOSS)
        self._protected: set[str] = set()
        self._protected_since = 0
        world.view.watch(self._read)
        self._check()

    def protect_running_tasks(self) -> None:
        """Call this if no user will change a service or a node any more. Only a fault can then stop a task."""
        running = (task for agent in self._world.agents.values() for task in agent.running.values())
        self._protected = {task.id for task in running if task.job_iteration is None and task.service_name != PREVIEW}
        self._protected_since = self._world.now

    def _read(self, commit: Commit) -> None:
        for _, task, old in commit.events:
            if task.id in self._protected and is_live(old) and not is_live(task) and not self._may_stop(task):
                self._story.fail(
                    "a task on a sound node is stopped", f"{task.name}: {task.stop_reason}", task.service_name
                )

    def _may_stop(self, task: Task) -> bool:
        if task.status.state > TaskState.RUNNING or self._faults.had_fault(task.node_id, self._protected_since):
            return True
        task = self._world.view.task(task.main.id) if task.main else task
        labels = self._world.view.service(task.service_id).spec.labels
        is_scaled = autoscale.LABEL in labels or not is_in_stack(task)  # the number of routers follows the nodes
        return (is_scaled and task.desired_state is TaskState.REMOVE) or bool(
            self._announcements.volume_operation_of(task)
        )

    def _check(self) -> None:
        world = self._world
        world.after(_PERIOD, self._check)
        for node_id, name, service in self._starts.overdue(list(self._waiting_tasks()), world.now):
            self._story.fail("a task on a sound node does not start", f"{name} on {node_id}", service)
        for node_id, other_id, service in self._losses.overdue(list(self._lost_clients()), world.now):
            circumstance = "with a leader" if world.leader else "without a leader"
            rule = f"clients go to a task that they cannot reach ({circumstance})"
            self._story.fail(rule, f"from {node_id} to {service} on {other_id}", service)

    def _waiting_tasks(self) -> Iterator[tuple[str, str, str]]:
        """Yield the node, the name and the service of each task that should start on a sound node."""
        if self._faults.keep_nodes_out():
            return  # their grace period goes on, in which new tasks wait for their last servers
        for agent in self._world.sessions.values():
            if self._faults.affect(agent.id):
                continue
            for held in agent.held.values():
                task = held.task
                is_due = task.desired_state is TaskState.RUNNING and held.status.state <= TaskState.STARTING
                if is_due and task.id not in agent.running:
                    yield agent.id, task.name, task.service_name

    def _lost_clients(self) -> Iterator[tuple[str, str, str]]:
        """Yield the clients' node, the task's node and the service, if another task could serve these clients."""
        for agent in self._world.agents.values():
            for choice in () if agent.is_cut else choices_of(agent):
                serving = [task for peer in choice.offered if (task := self._serving_task(agent, peer))]
                lost = (peer for peer in choice.chosen if self._is_known_loss(agent, peer))
                if serving:
                    node_ids = [peer.node_id for peer in lost] if choice.chosen else ["no node"]
                    yield from ((agent.id, node_id, serving[0].service_name) for node_id in node_ids)

    def _serving_task(self, client: UnevenAgent, peer: NetworkPeer) -> Task | None:
        """Return the task if it runs, and the client reaches it. A new address works only once the leader tells it."""
        other = self._world.agents[peer.node_id]
        addresses = own_address(client.networks_held.described, client.id), peer.node_addr
        is_reached = self._world.reaches(client, other) and addresses == (client.address, other.address)
        return other.running.get(peer.task_id) if is_reached else None

    def _is_known_loss(self, client: UnevenAgent, peer: NetworkPeer) -> bool:
        """Return whether the task does not serve the client, and the client's node can know that.

        It cannot know of an exit beside a stalled daemon.
        """
        other = self._world.agents[peer.node_id]
        if not self._world.reaches(client, other):
            return True
        return not other.is_cut and not self._serving_task(client, peer)
