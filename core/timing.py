"""The default times, and those that depend on the cluster's size. Clusters of every size use the same algorithms.

`timing` returns the leader's times. The leader sends two of them to the agents, and `AgentTiming` derives the agents'
other times from these two. docs/internals/scaling.md has a table.
"""

from typing import NamedTuple

from core.clock import MILLISECOND, SECOND

RESTART_DELAY = 5 * SECOND
STOP_GRACE_PERIOD = 10 * SECOND
MISSED_HEARTBEATS = 3
"""The number of missed heartbeats after which a node counts as down."""
NODE_GRACE_PERIOD = 20 * SECOND
"""The default time (ns) for which all tasks wait for a node that is down."""
LONGEST_NODE_WAIT = 300 * SECOND
"""The time (ns) for which tasks wait for a node that is down, if no other node may take them over."""
RETRY_LIMIT = 300 * SECOND
"""How long (ns) the tasks of a service may keep failing if no update pauses, or may run without their port."""
_NODES_PER_STEP = 100
"""Times that are sent to all nodes grow in steps, so that most joins cause no broadcast."""
_TASKS_PER_NODE = 50
_TASKS_PER_RAFT_FACTOR = 25_000
_LARGEST_RAFT_FACTOR = 8
_PERIOD_TOLERANCE = 1.1
_REGISTRATION_SECONDS = 30
"""A busy manager needs several seconds to store a registration, and even more if its nodes give up and try again."""


class Timeouts(NamedTuple):
    """The timeouts of an agent's connection to a manager, in seconds."""

    connection: float
    """How long a session waits for the connection to open."""
    attempt: float
    """How long gRPC tries to open the connection. A later session can use a connection that opens late."""
    ping: float
    """After this time without data, gRPC sends a ping."""
    ping_response: float
    """gRPC closes the connection if a ping is not answered within this time."""
    period: float = 2.0
    """The heartbeat period for which the ping times were chosen, or the shortest ping time if that is longer."""

    def are_too_slow_for(self, wanted: Timeouts) -> bool:
        """Return whether the period has been lowered so far that a new leader would not wait for these pings."""
        return self.period > _PERIOD_TOLERANCE * wanted.period


class AgentTiming(NamedTuple):
    """An agent's times, in seconds. The defaults apply before its first session."""

    heartbeat_period: float = 1.0
    jitter: float = 0.0
    """The limit of a random pause after a session has broken, so that the nodes do not overload a new leader."""

    def timeouts(self, factor: int = 1, backoff_factor: int = 1) -> Timeouts:
        """Return the timeouts of a connection. `factor` is the node's `--timeout-factor`.

        The node must give up a silent leader before the new leader marks the node as down. But a ping costs a manager
        almost as much as a heartbeat, and a new leader of many nodes answers late. The loss of a manager's host is
        noticed earlier, because its kernel does not acknowledge the data.
        """
        connection = 2.0 * factor + self.jitter
        shortest = max(2.0, self.heartbeat_period)
        return Timeouts(
            connection=connection,
            attempt=max(connection + 1, min(15 * self.jitter, 30.0)),
            ping=max(shortest, 2 * self.jitter) * backoff_factor,
            ping_response=max(shortest * backoff_factor, 3 * self.jitter),
            period=shortest,
        )

    @property
    def max_backoff_factor(self) -> int:
        """The limit of the factor by which an agent slows down if the leader seems overloaded: from 1 to 16.

        Few nodes cannot overload a leader, and a new leader does not wait long for them.
        """
        return 1 << min(int(2 * self.jitter), 4)

    @property
    def registration_timeout(self) -> float:
        """How long the agent waits for the leader to store its registration."""
        return _REGISTRATION_SECONDS + 4 * self.jitter

    def report_timeout(self, repetitions: int = 0) -> float:
        """Return the time after which an unacknowledged status report is sent again.

        The time doubles up to twice, so that repetitions leave a busy leader the time to store the first reports.
        """
        first = max(5.0, min(3 * self.heartbeat_period, 30.0))
        return first * min(1 << min(repetitions, 2), self.max_backoff_factor)

    @property
    def standby_interval(self) -> float:
        """The longest time between two checks of the standby sessions. A manager gets up to 15 new ones in a second."""
        return max(10.0, 50 * self.jitter)

    @property
    def usual_outage(self) -> float:
        """A longer time without a session is reported to the user. A change of the leader takes less."""
        return 10 + self.jitter


class ClusterTiming(NamedTuple):
    """The managers' times, in ns."""

    heartbeat_period: int
    jitter: int
    """See `AgentTiming.jitter`."""
    heartbeat_limit: int
    """A node is down after this time without a message."""
    registration_limit: int
    """A node counts as alive for this time while its registration is stored. Agents give up earlier."""
    retry_limit: int
    """After a failed registration, a node counts as alive for this time. It first tries the other managers."""
    takeover_limit: int
    """A new leader waits at least this long for its nodes."""
    takeover_grace: int
    """A new leader waits this much longer while many nodes are missing. It may need 20 ms to register each."""
    hold_limit: int
    """A new leader holds back assignments for at most this time while nodes connect."""
    raft_factor: int
    """Multiplies Raft's timeouts. A new leader reads all nodes and tasks, and sends no heartbeats meanwhile."""

    @property
    def agent(self) -> AgentTiming:
        return AgentTiming(self.heartbeat_period / SECOND, self.jitter / SECOND)

    @property
    def lowering_limit(self) -> int:
        """How long after this period was lowered an agent may still wait for a lost leader with the old ping times.

        Agents open new sessions within the standby interval, unless the leader is lost before it has told them.
        """
        timeouts = self.agent.timeouts()
        return int((self.agent.standby_interval + timeouts.ping + timeouts.ping_response) * SECOND)


def timing(nodes: int, tasks: int = 0, factor: int = 1, heartbeat_period: int = SECOND) -> ClusterTiming:
    """Return the times for a cluster of this size.

    `factor` is the manager's `--timeout-factor`. `heartbeat_period` (ns) is the cluster's setting.

    The heartbeat period is at least 1 ms for each node, rounded up to a step. The jitter is 2 ms for each node, rounded
    down, so that a small cluster has none.
    """
    nodes_rounded_down = nodes // _NODES_PER_STEP * _NODES_PER_STEP
    nodes_rounded_up = -(-nodes // _NODES_PER_STEP) * _NODES_PER_STEP
    period = max(factor * heartbeat_period, nodes_rounded_up * MILLISECOND)
    jitter = nodes_rounded_down * 2 * MILLISECOND
    heartbeat_limit = MISSED_HEARTBEATS * period
    registration_limit = _REGISTRATION_SECONDS * SECOND + 5 * jitter
    return ClusterTiming(
        heartbeat_period=period,
        jitter=jitter,
        heartbeat_limit=heartbeat_limit,
        registration_limit=registration_limit,
        retry_limit=max(heartbeat_limit, min(heartbeat_limit + 20 * jitter, registration_limit)),
        takeover_limit=heartbeat_limit + SECOND,
        takeover_grace=10 * jitter,
        hold_limit=nodes * 40 * MILLISECOND,
        raft_factor=min(1 + (tasks + _TASKS_PER_NODE * nodes) // _TASKS_PER_RAFT_FACTOR, _LARGEST_RAFT_FACTOR),
    )
