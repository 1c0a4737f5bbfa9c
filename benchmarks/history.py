"""Measures the size of a day's history of 200 services on 5 nodes, and a leader's CPU time to compute and store it.

`python -m benchmarks.history` prints JSON. The nodes' measurements and the findings are not included;
`benchmarks.unattended` measures a whole leader beside an earlier version.
"""

import time
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks.report import publish
from core.ids import new_id
from core.model.traffic import RouteCounts
from manager.state.store import Store
from proto.usage_pb2 import ServiceUsage, Usage, UsageReport
from pyswarm.daemon.usage_history.database import KEPT_MINUTES, UsageDatabase
from pyswarm.daemon.usage_history.points import MINUTE, Minutes
from pyswarm.daemon.usage_history.recorder import SAMPLE_SECONDS
from pyswarm.daemon.wire.usage import show_usage

SERVICES = [new_id() for _ in range(200)]
NODES = [new_id() for _ in range(5)]
_RAW_BYTES = 5 * 4
"""The five figures of a point, as floats."""


def record_day(database: UsageDatabase) -> None:
    usages = [ServiceUsage(id=service, tasks=1, usage=Usage(cpus=0.1, memory=1 << 26)) for service in SERVICES]
    reports = {node: UsageReport(services=usages[number :: len(NODES)]) for number, node in enumerate(NODES)}
    hostnames = dict.fromkeys(NODES, "node")
    store = Store()
    start = time.time_ns()
    minutes = Minutes(start, {})
    for number in range(1, KEPT_MINUTES + 1):
        now = start + number * MINUTE
        for _ in range(round(60 / SAMPLE_SECONDS)):
            minutes.add(show_usage(now, hostnames, reports, {}))
        totals = dict.fromkeys(SERVICES, RouteCounts(100 * number, server_errors=number, seconds=number))
        database.write(minutes.finish(store, totals, {}, now))


def main() -> None:
    with TemporaryDirectory() as folder:
        file = Path(folder, "usage.db")
        database = UsageDatabase(file)
        begin = time.process_time()
        record_day(database)
        recorded = time.process_time()
        points = len(database.read(SERVICES[0]).points)
        results = {
            "read_ms": round(1000 * (time.process_time() - recorded), 1),
            "cpu_percent": round(100 * (recorded - begin) / (60 * points), 3),
            "file_mb": round(file.stat().st_size / 1e6, 1),
            "raw_figures_mb": round(len(SERVICES) * points * _RAW_BYTES / 1e6, 1),
        }
    publish("history", results)


if __name__ == "__main__":
    main()
