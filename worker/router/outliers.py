"""Finds the servers of a route that do clearly worse than the others, as Envoy's outlier detection does.

A request counts as failed from its start until it has a status below 400. So errors and hangs need only one rule.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import reduce
from typing import NamedTuple

from core.significance import significance

_LEAST_GAP = 0.3
"""A server's share of failed requests must exceed that of the others by this much."""
_LEAST_SIGNIFICANCE = 20
"""Five failures in a row suffice if the others have none."""
_LEAST_DURATION = 3.0
"""Seconds. A shorter stall, such as a garbage collection, is over before avoiding the server would help."""
_FIRST_PAUSE = 30.0
_LONGEST_PAUSE = 300.0
_FEWEST_REQUESTS = 10
"""After so many requests, a server has recovered, or the others have shown whether they do better."""
_MEMORY = 200
"""The number of requests from which a server's usual share of failures is known."""


class Tally(NamedTuple):
    started: int = 0
    succeeded: int = 0

    @property
    def failed_share(self) -> float:
        return max(0, self.started - self.succeeded) / max(1, self.started)

    def plus(self, other: Tally, sign: int = 1) -> Tally:
        return Tally(self.started + sign * other.started, self.succeeded + sign * other.succeeded)


class Reading(NamedTuple):
    total: Tally
    in_flight: int


@dataclass(slots=True)
class _Episode:
    """A period in which a server has done worse than the others."""

    began_at: float
    in_flight_before: int
    own: Tally = field(default_factory=Tally)
    others: Tally = field(default_factory=Tally)


@dataclass(slots=True)
class _Ejection:
    pause: float
    ends_at: float
    usual_share: float
    """The others' share of failures before they got this server's requests."""
    is_confirmed: bool = False
    """Whether the others have served its requests better. A client may fail on any server."""
    others: Tally = field(default_factory=Tally)
    retried: Tally = field(default_factory=Tally)


@dataclass(slots=True)
class _Server:
    last: Reading
    usual: Tally = field(default_factory=Tally)
    episode: _Episode | None = None
    ejection: _Ejection | None = None


class Outliers:
    """Compares the servers of one route. Times are seconds."""

    def __init__(self) -> None:
        self._servers: dict[str, _Server] = {}
        self.avoided: frozenset[str] = frozenset()
        """The names of the servers that get no new clients. They are never more than half."""

    @property
    def confirmed(self) -> list[str]:
        """The names of the servers to report. They stay here while they are tried again."""
        return [name for name, server in self._servers.items() if server.ejection and server.ejection.is_confirmed]

    @property
    def is_calm(self) -> bool:
        """Whether only new requests can change anything."""
        return not any(server.episode or server.ejection for server in self._servers.values())

    def observe(self, readings: Mapping[str, Reading], now: float) -> None:
        """Take the counters of the servers that accept connections, by their names."""
        self._servers = {name: self._servers.get(name) or _Server(reading) for name, reading in readings.items()}
        increases = {name: readings[name].total.plus(server.last.total, -1) for name, server in self._servers.items()}
        together = reduce(Tally.plus, increases.values(), Tally())
        for name, server in self._servers.items():
            own = increases[name]
            others = together.plus(own, -1)
            if name in self.avoided:
                _check_ejection(server, others, len(readings))
            else:
                _follow(server, own, others, now)
            server.last = readings[name]
        for server in self._servers.values():
            self._eject_if_worse(server, now)
        self.avoided = frozenset(self._ejected(now)[: len(readings) // 2])

    def _ejected(self, now: float) -> list[str]:
        return [name for name, server in self._servers.items() if server.ejection and now < server.ejection.ends_at]

    def _eject_if_worse(self, server: _Server, now: float) -> None:
        episode = server.episode
        if episode is None or (server.ejection is None and now - episode.began_at < _LEAST_DURATION):
            return
        others = [other for other in self._servers.values() if other.episode is None and other.ejection is None]
        if not others or not episode.others.succeeded or len(self._ejected(now)) >= len(self._servers) // 2:
            return
        # A few requests may all have succeeded by chance, so a failure is added to them.
        usual_share = reduce(Tally.plus, (other.usual for other in others), Tally(started=1)).failed_share
        # If requests take long, a new server has no response until it has as many open requests as the others.
        usual_open = min(server.last.in_flight, max(other.last.in_flight for other in others))
        own = episode.own.plus(Tally(started=max(0, usual_open - episode.in_flight_before)), -1)
        if own.failed_share < usual_share + _LEAST_GAP:
            return
        if significance(own.started - own.succeeded, own.started, usual_share) < _LEAST_SIGNIFICANCE:
            return
        earlier = server.ejection
        pause = min(2 * earlier.pause, _LONGEST_PAUSE) if earlier else _FIRST_PAUSE
        is_confirmed = earlier is not None and earlier.is_confirmed
        server.ejection = _Ejection(pause, now + pause, max(usual_share, episode.others.failed_share), is_confirmed)
        server.episode = None
        server.usual = Tally()


def _follow(server: _Server, own: Tally, others: Tally, now: float) -> None:
    """Count the latest requests of a server that gets new clients."""
    if server.usual.started > _MEMORY:
        server.usual = Tally(server.usual.started // 2, server.usual.succeeded // 2)
    server.usual = server.usual.plus(own)
    episode = server.episode or _Episode(now, server.last.in_flight)
    episode.own = episode.own.plus(own)
    episode.others = episode.others.plus(others)
    is_worse = episode.own.failed_share >= episode.others.failed_share + _LEAST_GAP
    server.episode = episode if is_worse else None
    if server.ejection is not None:
        server.ejection.retried = server.ejection.retried.plus(own)
        if not is_worse and server.ejection.retried.started >= _FEWEST_REQUESTS:
            server.ejection = None


def _check_ejection(server: _Server, others: Tally, count: int) -> None:
    """Confirm the ejection, unless the failures have moved to the others with their clients."""
    ejection = server.ejection
    if ejection is None or ejection.is_confirmed:
        return
    ejection.others = ejection.others.plus(others)
    if ejection.others.started >= _FEWEST_REQUESTS:
        ejection.is_confirmed = ejection.others.failed_share < ejection.usual_share + _LEAST_GAP / count
