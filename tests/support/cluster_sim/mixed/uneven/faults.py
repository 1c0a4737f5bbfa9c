"""Wrong clocks, broken links, addresses of another IP version, and lost managers."""

from functools import partial

from core.clock import SECOND
from tests.support.cluster_sim.mixed.faults import Fault, Faults
from tests.support.cluster_sim.mixed.specs import DAY, HOUR, MINUTE
from tests.support.cluster_sim.mixed.uneven.agent import UnevenAgent
from tests.support.cluster_sim.mixed.uneven.world import RETRY, UnevenWorld

OF_CLOCKS = ("step_clock", "step_clock", "boot_with_wrong_clock", "restart_daemon", "change_leader")
OF_NETWORKS = ("break_link", "break_all_links", "change_ip_version", "kill_container")
OF_MANAGERS = ("lose_managers", "power_off", "stall")

_CLOCK_ERRORS = (-DAY, -40 * MINUTE, -10 * MINUTE, -45 * SECOND, 45 * SECOND, 15 * MINUTE, 3 * HOUR, 2 * DAY, 80 * DAY)
_RESTART = 2
"""The seconds that a daemon needs for a restart."""


class _Refusal(Fault):
    """The leader takes a sound node's certificate for expired, because its own clock is ahead."""


class UnevenFaults(Faults):
    def __init__(self, world: UnevenWorld) -> None:
        super().__init__(world)
        self._wrong_clocks: list[Fault] = []
        """They are listed apart, because they excuse nothing but the times of a leader's cron runs."""
        self._leader_lost_at = 0
        world.on_leader.append(self._note_leader)
        world.on_refusal.append(self._note_refusal)

    # Actions

    def step_clock(self) -> None:
        self._set_clock(self._pick_node_or_leader(), self._rng.choice([5, 70, 70, 300]))

    def boot_with_wrong_clock(self) -> None:
        """Boot a node as without a clock battery. NTP corrects its clock a little later."""
        agent = self._pick_node_or_leader()
        seconds = self._rng.choice([5, 15])
        self._power_off(agent, seconds)
        self._set_clock(agent, seconds + self._rng.choice([5, 30, 100]))

    def restart_daemon(self) -> None:
        self._restart(self._pick_node_or_leader())

    def break_link(self) -> None:
        one, other = self._rng.sample(list(self._world.agents), 2)
        self._break_links(one, [other])

    def break_all_links(self) -> None:
        """Drop all packets of a node's containers, as a firewall or a NAT does. Its session goes on."""
        node_id = self._pick_node().id
        self._break_links(node_id, [other for other in self._world.agents if other != node_id])

    def change_ip_version(self) -> None:
        """Give a worker an address of the other IP version for a while. It still reaches the leader."""
        world, agent = self._world, self._pick_node()
        if agent.id in world.manager_ids or agent.is_away or agent.machine.ip_version != world.ip_version:
            return
        seconds = self._rng.choice([40, 300])
        world.story.tell(f"fault: {agent.id} has an address of the other IP version for {seconds} s")
        self._faults.append(Fault(agent.id, world.now, world.now + seconds * SECOND, is_harmful=True, cuts_off=False))
        self._set_ip_version(agent, 6 if world.ip_version == 4 else 4)
        world.after(seconds * SECOND, partial(self._set_ip_version, agent, world.ip_version))
        if self._rng.random() < 0.5:
            world.after(10 * SECOND, self.kill_container)  # so that a task must start meanwhile

    def lose_managers(self) -> None:
        """Cut the power of most managers, and often later that of another node."""
        world = self._world
        seconds = self._rng.choice([60, 200, 600])
        for node_id in self._rng.sample(world.manager_ids, len(world.manager_ids) // 2 + 1):
            self._power_off(world.agents[node_id], seconds)
        if self._rng.random() < 0.5:
            later = partial(self._power_off, self._pick_node(), self._rng.choice([15, seconds]))
            world.after(self._rng.randrange(seconds) * SECOND, later)

    def _pick_node_or_leader(self) -> UnevenAgent:
        return self._rng.choice([self._pick_node(), self._world.leader or self._pick_node()])

    def _set_clock(self, agent: UnevenAgent, seconds: int) -> None:
        if agent.machine.clock_error:
            return
        world, error = self._world, self._rng.choice(_CLOCK_ERRORS)
        world.story.tell(f"fault: the clock of {agent.id} is off by {error // SECOND:+} s for {seconds} s")
        self._wrong_clocks.append(Fault(agent.id, world.now, world.now + seconds * SECOND, is_harmful=False))
        agent.machine.clock_error = error
        world.after(seconds * SECOND, agent.machine.correct_clock)

    def _restart(self, agent: UnevenAgent) -> None:
        if self._begin(agent, "restarts its daemon", _RESTART, is_harmful=False):
            self._world.cut(agent, _RESTART)
            agent.restart_daemon(_RESTART)

    def _break_links(self, node_id: str, others: list[str]) -> None:
        world, seconds = self._world, self._rng.choice([5, 40, 200])
        world.story.tell(f"fault: the links from {node_id} to {', '.join(others)} are broken for {seconds} s")
        for affected in (node_id,) if len(others) > 1 else (node_id, *others):
            self._faults.append(Fault(affected, world.now, world.now + seconds * SECOND, False, cuts_off=False))
        for other in others:
            world.broken_links.append({node_id, other})
            world.after(seconds * SECOND, partial(world.broken_links.remove, {node_id, other}))
        world.resume_probes()

    def _set_ip_version(self, agent: UnevenAgent, version: int) -> None:
        agent.machine.ip_version = version
        agent.address = agent.machine.address
        self._world.resume_probes()
        if agent.connected:
            agent.connect()

    # Records

    def _note_leader(self) -> None:
        now = self._world.now
        if self._world.leader is None:
            self._leader_lost_at = now
            return
        for fault in self._faults:
            if fault.known_at >= self._leader_lost_at:
                fault.delay = max(0, now - fault.end)

    def _note_refusal(self, agent: UnevenAgent) -> None:
        """Record that a clock keeps the node from connecting. The manual says that one that is far ahead does."""
        world = self._world
        if not world.certificates.is_valid(world.leader, agent.system_time()) and agent.machine.clock_error:
            self._faults.append(Fault(agent.id, agent.silent_since, world.now + RETRY, is_harmful=True))
        elif world.leader.machine.clock_error:
            self._faults.append(_Refusal(agent.id, world.now, world.now + RETRY, is_harmful=True, cuts_off=False))

    @property
    def over_at(self) -> int:
        return max((fault.known_at for fault in (*self._faults, *self._wrong_clocks)), default=0)

    def had_fault(self, node_id: str, since: int) -> bool:
        """Return whether the node has had a fault of its own since that time, other than a wrong clock."""
        own = (fault for fault in self._faults if fault.node_id == node_id and not isinstance(fault, _Refusal))
        return any(fault.known_at >= since for fault in own)

    def keep_nodes_out(self) -> bool:
        """Return whether the leader's clock keeps sound nodes from connecting."""
        return any(isinstance(fault, _Refusal) and fault.end >= self._world.now for fault in self._faults)

    def had_silence(self, since: int) -> bool:
        return any(fault.known_at >= since for fault in self._faults if fault.cuts_off or isinstance(fault, _Refusal))

    def had_wrong_clock(self, node_id: str, since: int) -> bool:
        return any(fault.node_id == node_id and fault.end >= since for fault in self._wrong_clocks)
