"""Concludes from the responses to probes whether packets pass to one node and back.

Times are seconds for which this node has waited for responses. So a stall of its own daemon counts against no peer.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from core.clock import SECOND
from worker.network.peers.frames import Frame, Kind

PERIOD = 1.0
"""The time between two probes."""
FAST_PERIOD = 0.25
"""The same while a result is in doubt."""
UNREACHABLE_AFTER = 2.0
"""The time without a response until clients avoid the node."""
_RESPONSES_TO_RETURN = 3
FIRST_TIMEOUT = 10.0
"""The time until a path that has never worked is reported."""
TIMEOUT = 60.0
"""The same for a path that has worked. It lets the leader notice first if the node is down."""
LARGE_TIMEOUT = 20.0
"""The time in which small probes return, but no large one, until large packets count as lost."""
_COMPLAINT_LIFETIME = 10.0
_OUTAGE = 5.0
"""After this time without a response, further probes do not count as losses."""
_WINDOW = 60
"""The number of probes whose losses are counted."""
_HEAVY_LOSS = 12
"""A link is lossy from this many losses in the window, until less than half of them are left."""
_ROUND_TRIPS = 10
"""The round trip is the least of so many, because a busy node or line only ever adds to it."""


@dataclass(frozen=True, slots=True)
class Link:
    is_reachable: bool = True
    mtu: int = 0
    """The network's MTU on the other node; 0 until its first response."""
    silence: float = 0.0
    """The time since the last response."""
    unexplained: float = 0.0
    """The part of `silence` in which this node had a leader, which would have noticed that the other node is down."""
    untested: float = 0.0
    """The time in which this node has lost the probes or their responses itself."""
    responses: int = 0
    """The number of responses in a row."""
    only_small: float = 0.0
    """The time in which small probes have returned since the last large one."""
    since_complaint: float = _COMPLAINT_LIFETIME
    losses: int = 0
    """One bit for each probe of the window, which is set if it was lost."""
    is_lossy: bool = False
    round_trips: tuple[int, ...] = ()
    """The last ones (ns)."""

    def after(self, seconds: float, frames: Sequence[Frame], has_sent_large: bool, has_leader: bool) -> Link:
        """Return the link after a probe, and a wait of `seconds` in which `frames` have arrived."""
        responses = [frame for frame in frames if frame.kind is Kind.RESPONSE]
        has_complaint = any(frame.kind is Kind.COMPLAINT for frame in frames)
        link = replace(self, since_complaint=0.0 if has_complaint else self.since_complaint + seconds)
        # A response from far away can miss a fast period.
        if seconds >= PERIOD and self.silence < _OUTAGE and self.has_responded:
            link = link._counted(is_lost=not responses)
        if not responses:
            silence = self.silence + seconds
            is_reachable = self.is_reachable and silence < UNREACHABLE_AFTER
            unexplained = self.unexplained + seconds if has_leader else self.unexplained
            in_a_row = self.responses if self._may_be_on_its_way(silence) else 0
            return replace(
                link, is_reachable=is_reachable, silence=silence, unexplained=unexplained, responses=in_a_row
            )
        lacks_large = has_sent_large and not any(frame.is_large for frame in responses)
        return replace(
            link,
            is_reachable=self.is_reachable or self.responses + 1 >= _RESPONSES_TO_RETURN,
            mtu=responses[-1].mtu,
            silence=0.0,
            unexplained=0.0,
            responses=self.responses + 1,
            only_small=self.only_small + seconds if lacks_large else 0.0,
            round_trips=(*self.round_trips, responses[0].arrived_at - responses[0].sent_at)[-_ROUND_TRIPS:],
        )

    def after_own_loss(self, seconds: float) -> Link:
        """Return the link after `seconds` in which this node has lost the probe or its response itself."""
        return replace(self, untested=self.untested + seconds)

    def _may_be_on_its_way(self, waited: float) -> bool:
        """Return whether the last response took longer than `waited` seconds."""
        return waited < PERIOD and any(waited * SECOND < time for time in self.round_trips[-1:])

    def _counted(self, is_lost: bool) -> Link:
        losses = (self.losses << 1 | is_lost) % (1 << _WINDOW)
        limit = _HEAVY_LOSS // 2 if self.is_lossy else _HEAVY_LOSS
        return replace(self, losses=losses, is_lossy=losses.bit_count() >= limit)

    @property
    def has_responded(self) -> bool:
        return self.mtu > 0

    @property
    def round_trip(self) -> int | None:
        """In ns; None until enough responses have arrived."""
        return min(self.round_trips) if len(self.round_trips) == _ROUND_TRIPS else None

    @property
    def is_in_doubt(self) -> bool:
        """Whether the last probe contradicts `is_reachable`."""
        return self.silence > 0 if self.is_reachable else self.responses > 0

    @property
    def is_closed(self) -> bool:
        return self.unexplained >= (TIMEOUT if self.has_responded else FIRST_TIMEOUT)

    @property
    def is_unchecked(self) -> bool:
        """Whether a first result is still to be expected."""
        return not self.has_responded and not self.is_closed and self.untested < FIRST_TIMEOUT

    @property
    def receives(self) -> bool:
        """Whether packets of the other node arrive, although its responses do not. So the probes are what is lost."""
        return self.since_complaint < _COMPLAINT_LIFETIME

    @property
    def loses_large(self) -> bool:
        return self.only_small >= LARGE_TIMEOUT and not self.is_closed
