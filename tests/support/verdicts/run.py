"""Reports generated traffic as a router would, once a second, to a cluster that carries out a release."""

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
from core.model import ServiceSpec
from core.model.requests import SAMPLE_RATE, Evidence, SampledRequest
from core.settings import updates
from tests.support.memory.releases import SAFE_UPDATE, release_of, request_for, submit
from tests.support.memory.site import Site as Cluster
from tests.support.memory.site import app
from tests.support.verdicts.application_kinds import KINDS
from tests.support.verdicts.sites import Response, Site, Version, Visit

WATCH = 20
SWITCH = 1_700_100_000
"""By the cluster's clock. It is later than the first release by more than any site's history."""
_REACTION = 0.125
"""The seconds in which the leader reacts to the nodes' reports."""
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
    is_prolonged: bool


class Run:
    """Each third seed has an update in batches, and the others a switch."""

    def __init__(self, kind: str, rate: float, seed: int) -> None:
        self._site = Site(Random(f"{kind} {rate} {seed}"), rate)
        self._change = KINDS[kind](self._site)
        self._extra = sorted(self._change.extra_visits)
        self._ids = count()
        self._reports: defaultdict[int, list[SampledRequest]] = defaultdict(list)
        self._until = -self._site.history
        self._failed_at: list[float] = []
        self._has_batches = seed % 3 == 2
        self._start_time = self._site.rng.choice((1, 3, 10))

    def release(self) -> Ending:
        """Deploy the new version, so that its first task gets visitors at second 0. Return how the watch ends."""
        cluster = Cluster()
        cluster.deploy(*self._specs("old:1"))
        first = -self._start_time
        cluster.wait(max(0, _time(first) - cluster.now) / SECOND)
        (log,) = cluster.logs_of("web")
        self._generate(first, share=0)
        for second in sorted(second for second in self._reports if second <= first):
            log.add(self._reports.pop(second), _time(second))
        submit(cluster, request_for(*self._specs(f"slow:{self._start_time}")))
        cluster.settle()
        for second in count(first + 1):
            self._run_tasks(cluster)
            cluster.wait(_REACTION)
            images = cluster.of_route()
            self._generate(second, share=1 - images.count("old:1") / len(images))
            cluster.wait(1 - _REACTION)
            log.add(self._reports.pop(second, ()), cluster.now)
            release = release_of(cluster, 2)
            if release.cause or release.watch.is_over:
                break
        self._generate(WATCH, share=1)
        return Ending(release.cause is not None, second, release.watch.evidence, release.watch.is_prolonged)

    def _run_tasks(self, cluster: Cluster) -> None:
        cluster.run_tasks()

    def _specs(self, image: str) -> list[ServiceSpec]:
        labels = {updates.SWITCH: "false"} if self._has_batches else {}
        return [app("web", image, 3, host="shop.test", labels=labels, update=replace(SAFE_UPDATE, parallelism=1))]

    def failures_until(self, second: int) -> int:
        """Return the number of visits since the switch that have ended without a page. Bots do not count."""
        return sum(0 <= at < second for at in self._failed_at)

    def _generate(self, until: int, share: float) -> None:
        """Extend the traffic to this second. The new version gets this share of the visits."""
        begin, self._until = self._until, max(self._until, until)
        extra = self._extra[bisect(self._extra, (begin,)) : bisect(self._extra, (until,))]
        old = self._change.old or self._site.respond
        exchanges = []
        for visit in sorted([*self._site.visits(begin, until), *extra]):
            exchanges += with_redirects(visit, self._change.new if self._site.rng.random() < share else old)
            last = exchanges[-1]
            has_page = last.is_answered and last.response.status == 200 and not last.response.grpc_status
            if visit.follows_redirects and not has_page:
                self._failed_at.append(visit.at)
        for exchange in exchanges:
            if self._site.rng.random() * len(exchanges) < SAMPLE_RATE * (until - begin):
                self._report(exchange)

    def _report(self, exchange: Exchange) -> None:
        visit, response = exchange
        path = path_pattern(visit.method, visit.path.partition("?")[0])
        request = SampledRequest(next(self._ids), _time(visit.at), path, url=crc32(visit.path.encode()))
        if exchange.reported_at > ceil(visit.at) or not exchange.is_answered:
            self._reports[ceil(visit.at)].append(request)
        if exchange.is_answered:
            source, target = locations_of(visit.method, f"https://shop.test{visit.path}", response.location)
            outcome = outcome_of(response.status, response.grpc_status)
            answered = replace(
                request, outcome=outcome, waited=int(response.seconds * SECOND), source=source, target=target
            )
            self._reports[exchange.reported_at].append(answered)


def with_redirects(visit: Visit, version: Version) -> Iterator[Exchange]:
    for _ in range(_MAX_REDIRECTS):
        exchange = Exchange(visit, version(visit.path, visit.at))
        yield exchange
        if not (exchange.is_answered and visit.follows_redirects and exchange.response.location.startswith("/")):
            return
        visit = visit._replace(at=visit.at + exchange.response.seconds, path=exchange.response.location)


def _time(second: float) -> int:
    return int((SWITCH + second) * SECOND)
