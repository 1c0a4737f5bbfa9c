"""Runs the watch of version 0.5.0, whose code must be on PYTHONPATH, for `benchmarks.verdicts`.

Each line of the input has the sums of one release as JSON. Each line of the output has the second of its revert, or 0.
"""

import json
import sys
from importlib import import_module

from core.clock import SECOND
from core.model import ReleaseWatch
from core.model.traffic import RouteCounts, RouteStatus, RoutingStatus


def second_of_revert(sums: dict[int, RouteCounts], duration: int) -> int:
    released = import_module("manager.control.releases.error_watch")

    def since(first: float) -> RouteCounts:
        return sum((counts for second, counts in sums.items() if first < second <= 0), RouteCounts())

    total = since(-float("inf"))
    routing = RoutingStatus((RouteStatus(recent=since(-60), latest=since(-10)),))
    before = released.with_counts_before(ReleaseWatch(), routing, [total])
    watch = released.ErrorWatch(before, duration * SECOND, False, 0)
    for second in range(1, duration + 1):
        total += sums.get(second, RouteCounts())
        watch.observe({"web": total}, second * SECOND)
        if watch.excess(second * SECOND):
            return second
    return 0


if __name__ == "__main__":
    for line in sys.stdin:
        watch_time, rows = json.loads(line)
        by_second = {second: RouteCounts(requests, server_errors=errors) for second, requests, errors in rows}
        print(second_of_revert(by_second, watch_time), flush=True)
