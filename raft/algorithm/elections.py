"""Decides when this member starts an election. Runs in the Raft thread.

Normally, an election starts after the election timeout. If the stream to the leader breaks, the election starts as
soon as the leader's lease has ended. In both cases, the election begins with a pre-vote, which fails while a quorum
still receives the leader's heartbeats. If the leader hands over to this member, the election starts at once, without a
pre-vote.
"""

from collections.abc import Iterable
from random import Random

from core.clock import SECOND
from raft.algorithm.core import Core
from raft.algorithm.peers import Peers
from raft.api import Timing
from raft.guard import Guard
from raft.messages import PreVoteRequest


class Elections:
    def __init__(self, core: Core, guard: Guard, peers: Peers, own_id: str, timing: Timing, rng: Random) -> None:
        self._core = core
        self._guard = guard
        self._peers = peers
        self._own_id = own_id
        self._timing = timing
        self._rng = rng
        self.campaign = False
        """Whether a quorum has granted the pre-vote, or the leader hands over to this member."""

    def turn(self, now: float, voter: bool) -> PreVoteRequest | None:
        """Return the pre-vote request to send now, if any. `now` is in seconds. Must not be called on a leader."""
        core, campaign = self._core, self.campaign
        self.campaign = False
        if not voter:
            core.election_deadline = now + self._timing.election_max / SECOND
        elif campaign and self._guard.may_campaign(int(now * SECOND)):
            core.election_deadline = 0
        else:
            self._hasten(now)
            if core.election_deadline < now:
                return self._pre_vote(now)
        return None

    def restart(self, now: float) -> None:
        """Restart the election timeout."""
        timeout = self._rng.uniform(self._timing.election_min, self._timing.election_max)
        self._core.election_deadline = now + timeout / SECOND

    def set_timing(self, timing: Timing) -> None:
        """Replace the timeouts for elections and for CheckQuorum."""
        self._timing = timing
        self._core.set_timeouts(timing)
        self._guard.timeout = timing.election_min

    def granted(self, now: float) -> None:
        """Delay this member's own election after it granted a pre-vote."""
        self._core.election_deadline = max(self._core.election_deadline, now + self._delay())

    def _hasten(self, now: float) -> None:
        """Bring the election forward if the leader is lost."""
        since = self._guard.early_election_at(int(now * SECOND))
        if since is not None:
            begin = max(now, since / SECOND)
            if self._core.election_deadline > begin + self._timing.response / SECOND:
                self._core.election_deadline = begin + self._delay()

    def _pre_vote(self, now: float) -> PreVoteRequest | None:
        request = self._guard.pre_vote()
        if request is not None:
            self.restart(now)  # a later call of `turn` may bring this deadline forward
        return request

    def _delay(self) -> float:
        voters = self._peers.voters | {self._own_id}
        return election_delay(self._own_id, voters, self._timing.response / SECOND, self._rng.random())


def election_delay(own_id: str, voters: Iterable[str], longest: float, share: float) -> float:
    """Return a delay in seconds, so that members rarely start elections together. `share` is a random number below 1.

    After a crash of the leader, the member with the lowest id usually begins. The agents connect to this member
    first. After the loss of the leader's host, the random timeout often ends earlier.
    """
    ids = sorted(voters)
    turn = (ids.index(own_id) + share) / len(ids)
    return longest * (1 + 2 * turn) / 3
