"""A simulated Raft member, with the state and actions that scenarios use."""

from core.clock import SECOND
from core.ids import base36
from raft.algorithm.events import ProposeChange, Status, TransferLeadership
from raft.membership import Change, Peer
from tests.support.raft_sim.machine import append
from tests.support.raft_sim.process import Process
lazy from tests.support.raft_sim.world import World


class Member(Process):
    @classmethod
    def form_cluster(cls, world: World, size: int) -> None:
        for number in range(1, size + 1):
            world.add_voter(number)

    @property
    def leads(self) -> bool:
        return self.running and self.thread.algorithm._core._isLeader()

    @property
    def status(self) -> Status:
        return self.node._view.status

    @property
    def term(self) -> int:
        return self.thread.algorithm._peers.term

    @property
    def holds_lease(self) -> bool:
        """Whether the member may answer reads without asking the other members."""
        now = self.context.run(self.world.clock)
        return self.leads and now * SECOND < self.thread.algorithm.lease_until

    @property
    def values(self) -> list[int]:
        return self.machine.values

    @property
    def member_count(self) -> int:
        return len(self.thread.algorithm._state.membership.current.peers)

    def start_election(self, *, at_once: bool = False) -> None:
        """End the election timeout. With `at_once`, also skip PreVote, as after a transfer of the leadership."""
        self.thread.algorithm._core.election_deadline = 0
        self.thread.algorithm._elections.campaign = at_once
        self.thread.wake()

    def propose(self, value: int) -> None:
        async def asked() -> None:
            request_id = b"value %d" % value
            index = await self.node.propose(append(0, value), request_id)
            self.world.invariants.acknowledged(request_id, index)
            self.world.acked.append(value)

        self.spawn(asked())

    def hand_over(self) -> None:
        self.thread.post(TransferLeadership())

    def compact(self) -> None:
        self.thread.algorithm._core.forceLogCompaction()
        self.thread.wake()

    def fail_in_compaction(self) -> None:
        """Compact the log, and crash between installing the snapshot and truncating the log."""
        self.world.crash_in_compaction = 1.0
        self.compact()

    def add_at_once(self, numbers: list[int]) -> None:
        for number in numbers:
            peer = Peer(base36(number, 25), "new:2377", number, learner=True)
            self.thread.post(ProposeChange(b"add %d" % number, Change(peer)))

    def fail_after_apply(self) -> None:
        """Let the next command fail after it was applied."""
        self.machine.fails_after_apply = True
