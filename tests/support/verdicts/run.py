"""Reports generated traffic as a router would, once a second, and runs the watch of a release on it."""

from bisect import bisect
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import replace
from itertools import count
from math import ceil
from random import Random
from typing import NamedTuple
from zlib import crc32

from core.clock import SECOND
from core.http_requests import locations_of, outcome_of, path_pattern
from core.model.requests import SAMPLE_RATE, Evidence, SampledRequest
from manager.verdict.request_log import RequestLog
from manager.verdict.route_watch import Excuses, RouteWatch
from tests.support.verdicts.application_kinds import KINDS
from tests.support.verdicts.sites import Response, Site, Version, Visit

WATCH = 20
_SWITCH = 100_000
_MAX_REDIRECTS = 20


class Exchange(NamedTuple):
    visit: Visit
    response: Response

    @property
    def is_answered(self) -> bool:
        return self.response.seconds <= self.visit.patience

    @property
    def reported_at(self) -> int:
        return ceil(self.visit.at + min(self.response.seconds, self.visit.patience))


class Ending(NamedTuple):
    is_reverted: bool
    second: int
    evidence: Evidence


class Run:
    def __init__(self, kind: str, rate: float, seed: int) -> None:
        self._site = Site(Random(f"{kind} {rate} {seed}"), rate)
        self._change = KINDS[kind](self._site)
        self._extra = sorted(self._change.extra_visits)
        self._ids = count()
        self._reports: defaultdict[int, list[SampledRequest]] = defaultdict(list)
        self._until = -self._site.history
        self._failed_at: list[float] = []
        self.exchanges: list[Exchange] = []

    def watch(self) -> Ending:
        log = RequestLog()
        self.generate(0)
        for second in sorted(second for second in self._reports if second <= 0):
            log.add(self._reports.pop(second), _time(second))
        watch = RouteWatch(log, log.baseline(_time(0)), WATCH * SECOND, follows_outage=False, now=_time(0))
        for second in count(1):
            now = _time(second)
            self.generate(second)
            log.add(self._reports.pop(second, ()), now)
            is_reverted = watch.observe(Excuses(), now) is not None
            if is_reverted or watch.has_passed(_time(WATCH), now):
                break
        return Ending(is_reverted, second, watch.evidence("", now))

    def failures_until(self, second: int) -> int:
        """Return the number of visits since the switch that have ended without a page. Bots do not count."""
        return sum(0 <= at < second for at in self._failed_at)

    def generate(self, until: int) -> None:
        """Extend the traffic to this second."""
        begin, self._until = self._until, max(self._until, until)
        extra = self._extra[bisect(self._extra, (begin,)) : bisect(self._extra, (until,))]
        version = self._change.new if until > 0 else self._change.old or self._site.respond
        exchanges = []
        for visit in sorted([*self._site.visits(begin, until), *extra]):
            exchanges += _with_redirects(visit, version)
            last = exchanges[-1]
            has_page = last.is_answered and last.response.status == 200 and not last.response.grpc_status
            if visit.follows_redirects and not has_page:
                self._failed_at.append(visit.at)
        self.exchanges += exchanges
        for exchange in exchanges:
            if self._site.rng.random() * len(exchanges) < SAMPLE_RATE * (until - begin):
                self._report(exchange)

    def _report(self, exchange: Exchange) -> None:
        visit, response = exchange
        path = path_pattern("GET", visit.path.partition("?")[0])
        request = SampledRequest(next(self._ids), _time(visit.at), path, url=crc32(visit.path.encode()))
        if exchange.reported_at > ceil(visit.at) or not exchange.is_answered:
            self._reports[ceil(visit.at)].append(request)
        if exchange.is_answered:
            source, target = locations_of("GET", f"https://shop.test{visit.path}", response.location)
            outcome = outcome_of(response.status, response.grpc_status)
            answered = replace(
                request, outcome=outcome, waited=int(response.seconds * SECOND), source=source, target=target
            )
            self._reports[exchange.reported_at].append(answered)


def _with_redirects(visit: Visit, version: Version) -> Iterator[Exchange]:
    for _ in range(_MAX_REDIRECTS):
        exchange = Exchange(visit, version(visit.path, visit.at))
        yield exchange
        if not (exchange.is_answered and visit.follows_redirects and exchange.response.location.startswith("/")):
            return
        visit = visit._replace(at=visit.at + exchange.response.seconds, path=exchange.response.location)


def _time(second: float) -> int:
    return int((_SWITCH + second) * SECOND)
