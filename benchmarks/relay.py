"""Measures the cost of the ingress relay. `python -m benchmarks.relay [--seconds N]` prints JSON.

The same server is measured directly (the baseline), through one relay, and through two relays. If HAProxy is installed,
it is measured too: one process with plain TCP, and two with mutual TLS between them. CPU figures cover only the
proxies.
"""

import argparse
import asyncio
import os
import shutil
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from benchmarks.proxies import haproxy_pair, haproxy_plain, relay_pair
from benchmarks.report import publish
from benchmarks.traffic import Address, bulk, bulk_meanwhile, server, short_requests
from core import logs

AT_ONCE = 32
TICKS = os.sysconf("SC_CLK_TCK")


def measure(address: Address, processes: Sequence[int], seconds: float) -> dict[str, Any]:
    """Measure the server at `address`, and the CPU use and memory of the proxy `processes`."""
    short_requests(address, 0.5, AT_ONCE)
    before = _cpu(processes)
    short = short_requests(address, seconds, AT_ONCE)
    cpu = _cpu(processes) - before
    before = _cpu(processes)
    rate = bulk(address, seconds)
    bulk_cpu = _cpu(processes) - before
    with bulk_meanwhile(address):
        beside = short_requests(address, seconds, 4)
    return {
        "new_connections_per_s": round(short.rate),
        "failed": short.failed + beside.failed,
        "p50_ms": round(short.percentile(50), 2),
        "p99_ms": round(short.percentile(99), 2),
        "proxy_cpu_us_per_connection": round(cpu * 1e6 / max(1, len(short.latencies)), 1),
        "bulk_mb_per_s": round(rate / 1e6),
        "proxy_cpu_s_per_gb": round(bulk_cpu / (rate * seconds / 1e9), 2),
        "beside_bulk_p50_ms": round(beside.percentile(50), 2),
        "beside_bulk_p99_ms": round(beside.percentile(99), 2),
        "proxy_pss_mb": [round(_pss(pid), 1) for pid in processes],
    }


def ratio(figures: dict[str, Any], baseline: dict[str, Any]) -> dict[str, float]:
    names = ("new_connections_per_s", "bulk_mb_per_s", "beside_bulk_p99_ms")
    return {name: round(figures[name] / baseline[name], 2) for name in names}


async def run(seconds: float) -> dict[str, Any]:
    results: dict[str, Any] = {}
    folder = Path(tempfile.mkdtemp(prefix="relay-benchmark-"))

    async def take(name: str, address: Address, processes: Sequence[int]) -> None:
        results[name] = await asyncio.to_thread(measure, address, processes, seconds)

    try:
        with server() as target:
            await take("direct", target, ())
            if shutil.which("haproxy"):
                with haproxy_plain(folder, target) as (address, processes):
                    await take("haproxy, one hop", address, processes)
                with haproxy_pair(folder, target) as (address, processes):
                    await take("haproxy, node to node, mutual TLS", address, processes)
            async with relay_pair(folder, target) as (own, other, processes):
                await take("relay, one hop", own, processes[:1])
                await take("relay, node to node, mutual TLS", other, processes)
    finally:
        shutil.rmtree(folder)
    for name, figures in results.items():
        if name != "direct":
            figures["ratio_to_direct"] = ratio(figures, results["direct"])
    return results


def _cpu(processes: Sequence[int]) -> float:
    """Return the CPU time of the processes, in seconds."""
    total = 0
    for pid in processes:
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        total += int(fields[11]) + int(fields[12])
    return total / TICKS


def _pss(pid: int) -> float:
    """Return the memory of a process (PSS), in megabytes."""
    for line in Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines():
        if line.startswith("Pss:"):
            return int(line.split()[1]) / 1000
    return 0.0


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=float, default=4.0, help="length of each measurement (default: %(default)s)")
    seconds = parser.parse_args().seconds
    logs.configure(level="warning")
    publish("relay", asyncio.run(run(seconds)))


if __name__ == "__main__":
    main()
