"""Generates a site and its visitors. Times are seconds, and the new version serves from 0 on."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import accumulate, product
from math import inf
from random import Random
from typing import NamedTuple

RATES = (2 / 60, 6 / 60, 24 / 60, 2, 10, 200)
BROKEN = "/legacy/export"
POLL = "/poll"
_WORDS = ("shop", "news", "help", "team", "jobs", "blog", "docs", "cart", "wiki", "maps", "chat", "pay", "faq", "app")
_HISTORY = 600
_LONG_POLL = 25


class Response(NamedTuple):
    status: int = 200
    seconds: float = 0.05
    location: str = ""
    grpc_status: int = 0


HANG = Response(seconds=inf)
Version = Callable[[str, float], Response]
"""Responds to a path at a time."""


class Visit(NamedTuple):
    at: float
    path: str
    patience: float = 60
    follows_redirects: bool = True
    method: str = "GET"


@dataclass
class Site:
    rng: Random
    rate: float

    def __post_init__(self) -> None:
        rng = self.rng
        others = [f"/{section}/{page}" for section, page in product(_WORDS, repeat=2)]
        rng.shuffle(others)
        self.pages = ["/", "/orders", "/items/ID", *others][: rng.choice((3, 5, 15, 190))]
        self._weights = list(accumulate(1 / rank for rank in range(2, len(self.pages) + 2)))
        self.error_share = rng.choice((0, 0, 0.005, 0.02))
        self.bot_share = rng.choice((0, 0.05, 0.3))
        self.poll_share = rng.choice((0, 0, 0.2))
        self.impatient_share = rng.choice((0, 0.05, 0.3))
        self.history = min(max(_HISTORY / self.rate, 30), rng.choice((900, 86_400)))
        """For how long the leader has known the site."""
        self.absence = (0.0, 0.0)
        """The site has no ordinary visitors between these times."""

    def visits(self, begin: float, end: float) -> Iterator[Visit]:
        """Yield visits at random times. Bots and long polls come on top of the site's rate."""
        rng = self.rng
        shares = (1, self.bot_share, self.poll_share)
        at = begin
        while (at := at + rng.expovariate(self.rate * sum(shares))) < end:
            kind = rng.random() * sum(shares)
            if self.absence[0] < at < self.absence[1]:
                continue
            if kind < 1:
                page = rng.choices(self.pages, cum_weights=self._weights)[0]
                patience = rng.uniform(0.01, 2) if rng.random() < self.impatient_share else 60
                yield Visit(at, page.replace("ID", str(rng.randrange(100, 5000))), patience)
            elif kind < 1 + self.bot_share:
                unknown = "/" + "/".join(rng.sample(_WORDS, 3))
                yield Visit(at, rng.choice((BROKEN, "/wp-login.php", unknown, unknown)), 10, follows_redirects=False)
            else:
                yield Visit(at, POLL)

    def respond(self, path: str, at: float) -> Response:
        """Respond as the working version does."""
        if path.startswith("/legacy/") or path == "/items/13" or self.rng.random() < self.error_share:
            return Response(500)
        if path == POLL:
            return Response(seconds=min(_LONG_POLL, self.rng.expovariate(1 / 20)))
        if path.startswith("/items/") or path in self.pages:
            return Response(seconds=self.rng.expovariate(10))
        return Response(404)
