"""Compares pyswarm's Raft log with etcd. Each runs as three processes on this machine.

`python -m benchmarks.raft [--dir FOLDER] [--peer etcd|none] [--rounds 5] [--seconds 4] [--kills 20] [--only NAME]...`
prints JSON. Each write has 1 KiB. `ratio` is pyswarm's figure divided by etcd's figure.

Clients write over gRPC. Callers inside write from the leader's own process, as in a manager; etcd has no such figures.
"""

import argparse
import shutil
import statistics
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from benchmarks.raft_etcd import Etcd
from benchmarks.raft_machines import Pairs, Tasks
from benchmarks.raft_measures import Found, catch_up, fail_over, hold, idle, throughput, throughput_inside
from benchmarks.raft_member import PyswarmLog
from benchmarks.raft_target import Target
from benchmarks.report import publish, report_progress
from core.errors import Unavailable
from core.event_loop import run_on_event_loop

_ATTEMPTS = 5

Measure = Callable[[Target], Awaitable[Found]]


async def measure_alternately(targets: Sequence[Target], measure: Measure, rounds: int) -> dict[str, Any]:
    """Return medians and maxima of the rounds, and the ratio of the medians."""
    found: dict[str, list[Found]] = {target.name: [] for target in targets}
    for _ in range(rounds):
        for target in targets:
            found[target.name].append(await _measure_with_retries(target, measure))
            report_progress(f"  {target.name}: {found[target.name][-1]}")
    results: dict[str, Any] = {}
    for name, each in found.items():
        columns = {key: [figures[key] for figures in each] for key in each[0]}
        medians = {key: round(statistics.median(column), 3) for key, column in columns.items()}
        results[name] = medians | {"max": {key: max(column) for key, column in columns.items()}, "rounds": rounds}
    if len(targets) == 2:
        ours, theirs = (results[target.name] for target in targets)
        results["ratio"] = {key: round(ours[key] / theirs[key], 2) for key in found[targets[0].name][0] if theirs[key]}
    return results


async def _measure_with_retries(target: Target, measure: Measure) -> Found:
    """On a busy machine, the leader may change during the measurement. Then measure again."""
    for _ in range(_ATTEMPTS):
        try:
            return await measure(target)
        except Unavailable as error:
            report_progress(f"  {target.name}: retry: {error.message}")
            await target.settle()
    raise Unavailable(
        f"{target.name} changed its leader in each attempt: repeat the benchmark when this machine is less busy"
    )


@dataclass(frozen=True)
class Bound:
    where: str
    """The place of the figure in the results, such as `one_client.ratio.p50_ms`."""
    at_least: float | None = None
    at_most: float | None = None

    def verdict(self, results: Mapping[str, Any]) -> dict[str, Any] | None:
        """Return None if the figure was not measured."""
        value: Any = results
        for key in self.where.split("."):
            if not isinstance(value, Mapping) or key not in value:
                return None
            value = value[key]
        met = (self.at_least is None or value >= self.at_least) and (self.at_most is None or value <= self.at_most)
        limit = f">= {self.at_least}" if self.at_least is not None else f"<= {self.at_most}"
        return {"what": self.where, "measured": value, "bound": limit, "met": met}


BOUNDS = (
    Bound("one_client.pyswarm.per_s", at_least=400),
    Bound("one_client.pyswarm.p50_ms", at_most=2.6),
    Bound("one_client.ratio.p50_ms", at_most=2.2),
    Bound("many_clients.pyswarm.per_s", at_least=1700),
    Bound("many_clients.ratio.per_s", at_least=0.5),
    Bound("fail_over.pyswarm.s", at_most=1.0),
    Bound("fail_over.pyswarm.max.s", at_most=1.5),
    Bound("catch_up.pyswarm.p99_growth", at_most=3.0),
    *(
        Bound(f"snapshots.{state}.{moment}.{thread}_ms", at_most=50)
        for state in ("pairs", "tasks")
        for moment in ("taking", "sending", "installing")
        for thread in ("loop", "raft")
    ),
)


def has_peer(wanted: str) -> bool:
    if wanted == "etcd" and shutil.which("etcd") is None:
        report_progress("etcd is not installed (Debian's package etcd-server): only pyswarm is measured")
        return False
    return wanted == "etcd"


async def measure(options: argparse.Namespace, folder: Path) -> dict[str, Any]:
    one, many = (partial(throughput, clients=clients, seconds=options.seconds) for clients in (1, 32))
    inside = {
        name: partial(throughput_inside, callers=callers, seconds=options.seconds)
        for name, callers in (("one_caller_inside", 1), ("many_callers_inside", 32))
    }
    parts: dict[str, tuple[Measure, int]] = {
        "idle": (idle, 1),
        "one_client": (one, options.rounds),
        "many_clients": (many, options.rounds),
        **{name: (measured, options.rounds) for name, measured in inside.items()},
        "catch_up": (catch_up, 3),
        "fail_over": (fail_over, options.kills),
    }
    wanted = {name: part for name, part in parts.items() if not options.only or name in options.only}
    results: dict[str, Any] = {}
    if wanted:
        peers: list[Target] = [Etcd(folder / "etcd")] if has_peer(options.peer) else []
        targets: list[Target] = [PyswarmLog(folder / "ours"), *peers]
        try:
            for target in targets:
                await target.form()
            for name, (measured, rounds) in wanted.items():
                report_progress(name)
                results[name] = await measure_alternately(targets[:1] if name in inside else targets, measured, rounds)
        finally:
            for target in targets:
                target.stop()
    if not options.only or "snapshots" in options.only:
        results["snapshots"] = {}
        for name, machine in (("pairs", Pairs), ("tasks", Tasks)):
            report_progress(f"snapshots of {name}")
            results["snapshots"][name] = await hold(folder / name, machine)
            report_progress(f"  {results['snapshots'][name]}")
    return results


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--dir", default="/var/tmp", help="a folder on a real disk")
    parser.add_argument("--peer", choices=["etcd", "none"], default="etcd")
    parser.add_argument("--rounds", type=int, default=5, help="number of measurements of each load")
    parser.add_argument("--seconds", type=float, default=4.0, help="duration of each measurement")
    parser.add_argument("--kills", type=int, default=20, help="number of leaders to kill")
    parser.add_argument("--only", action="append", help="measure only this result (can be repeated)")
    options = parser.parse_args()
    with TemporaryDirectory(dir=options.dir, prefix="raft-") as folder:
        results = run_on_event_loop(measure(options, Path(folder)))
    verdicts = [verdict for bound in BOUNDS if (verdict := bound.verdict(results)) is not None]
    publish("raft", {"verdicts": verdicts} | results)


if __name__ == "__main__":
    main()
