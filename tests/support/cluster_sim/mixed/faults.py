"""Stalls, power cuts, killed containers and lost leaders, and the record of them for the rules."""

from dataclasses import dataclass

from core.clock import SECOND
from core.model import Availability, Task
from tests.support.cluster_sim.mixed.agent import MixedAgent
from tests.support.cluster_sim.mixed.specs import label_of
from tests.support.cluster_sim.mixed.world import MixedWorld
from tests.support.cluster_sim.world import HEARTBEAT_TIMEOUT

GRACE_PERIOD = 20
"""Seconds. A shorter stall must do no harm."""
JOB_WAIT = 300
"""Seconds for which a job waits for its silent node."""
_NOTICE = 10 * SECOND
"""Within this time after a fault's end, the leader has all reports about it."""

HARMLESS = ("stall", "change_leader")
HARMFUL = ("stall_for_long", "power_off", "kill_container", "break_engine")


@dataclass
class Fault:
    node_id: str
    begin: int
    end: int
    is_harmful: bool
    cuts_off: bool = True
    """Whether the node is silent, or lacks its engine."""
    delay: int = 0
    """For how long (ns) after the end no leader could learn of it."""

    @property
    def known_at(self) -> int:
        return self.end + self.delay + _NOTICE


class Faults:
    def __init__(self, world: MixedWorld) -> None:
        self._world = world
        self._rng = world.choices
        self._faults: list[Fault] = []

    # Actions

    def stall(self) -> None:
        self._stall(self._rng.randrange(1, GRACE_PERIOD))

    def stall_for_long(self) -> None:
        self._stall(self._rng.choice([GRACE_PERIOD, 25, 40, 100, 400]))

    def power_off(self) -> None:
        seconds = self._rng.choice([5, 15, 40, 400])
        self._power_off(self._pick_node(), seconds)

    def break_engine(self) -> None:
        seconds = self._rng.randrange(1, 30)
        if agent := self._begin(self._pick_node(), "loses its engine", seconds):
            agent.break_engine(seconds, containers_die=self._rng.random() < 0.5)

    def kill_container(self) -> None:
        world = self._world
        if tasks := list(world.containers.running.values()):
            task = self._rng.choice(tasks)
            world.story.tell(f"fault: {label_of(task)} is killed")
            self._faults.append(Fault(task.node_id, world.now, world.now, is_harmful=True))
            world.agents[task.node_id].exit(task.id, "task: non-zero exit (137)")

    def change_leader(self) -> None:
        self._world.story.tell("fault: the leader changes")
        self._world.change_leader()

    def _stall(self, seconds: int) -> None:
        if agent := self._begin(self._pick_node(), "stalls", seconds, is_harmful=seconds >= GRACE_PERIOD):
            self._world.cut(agent, seconds)

    def _power_off(self, agent: MixedAgent, seconds: int) -> None:
        if self._begin(agent, "loses power", seconds):
            self._world.cut(agent, seconds)
            agent.die(seconds)

    def _pick_node(self) -> MixedAgent:
        return self._rng.choice(list(self._world.agents.values()))

    def _begin(self, agent: MixedAgent, event: str, seconds: int, is_harmful: bool = True) -> MixedAgent | None:
        """Record a fault of the node, and return its agent. Return None if that node already has a fault."""
        world = self._world
        if agent.is_away or agent.engine_outage:
            return None
        world.story.tell(f"fault: {agent.id} {event} for {seconds} s")
        self._faults.append(Fault(agent.id, world.now, world.now + seconds * SECOND, is_harmful))
        return agent

    # Records

    @property
    def over_at(self) -> int:
        """The time at which all faults so far are over and known."""
        return max((fault.known_at for fault in self._faults), default=0)

    def did_harm_since(self, time: int) -> bool:
        return any(fault.is_harmful and fault.known_at >= time for fault in self._faults)

    def had_long_stall(self, task: Task) -> bool:
        """Return whether a grace period of the task's node has run out in the task's life."""
        faults = (fault for fault in self._faults if fault.is_harmful and fault.node_id == task.node_id)
        return any(task.meta.created_at <= fault.begin + GRACE_PERIOD * SECOND <= self._world.now for fault in faults)

    def have_troubled(self, task: Task) -> bool:
        """Return whether the task's node has been cut off in the task's life."""
        faults = (fault for fault in self._faults if fault.cuts_off and fault.node_id == task.node_id)
        return any(fault.known_at >= task.meta.created_at for fault in faults)

    def affect(self, node_id: str) -> bool:
        """Return whether the node has a fault now, or has just had one."""
        return any(fault.node_id == node_id and fault.known_at >= self._world.now for fault in self._faults)

    def have_taken(self, task: Task) -> bool:
        """Return whether a fault has ended the task, or its node's grace period. A drain ends that period at once."""
        is_drained = self._world.view.node(task.node_id).spec.availability is Availability.DRAIN
        silence = HEARTBEAT_TIMEOUT // SECOND if is_drained else GRACE_PERIOD
        return task.id in self._world.containers.taken or self.have_cut_off(task, silence)

    def have_cut_off(self, task: Task, seconds: int = GRACE_PERIOD) -> bool:
        """Return whether the task's node has been away for this long, until now or until a moment ago."""
        now = self._world.now
        recent = (fault for fault in self._faults if fault.node_id == task.node_id and fault.known_at >= now)
        return any(fault.cuts_off and min(now, fault.end) - fault.begin >= seconds * SECOND for fault in recent)
