"""Runs the benchmarks, and writes their figures to docs/performance.md and to the README.

`python -m benchmarks [NAME]...` needs root, and a machine on which nothing else runs. The page's text is in
benchmarks/performance.md.in, and its figures are in benchmarks/figures.json, so the benchmarks that do not run keep
theirs. The full results of each run go to .benchmarks/.
"""

import argparse
import json
import shlex
import shutil
import subprocess
import sys
import time
from datetime import UTC, datetime
from pathlib import Path

from benchmarks.page import FigureError, Record, record_of, render, with_headlines
from benchmarks.report import report_progress

PROJECT = Path(__file__).parents[1]
RESULTS = PROJECT / ".benchmarks"
TEMPLATE = PROJECT / "benchmarks/performance.md.in"
FIGURES = PROJECT / "benchmarks/figures.json"
PAGE = PROJECT / "docs/performance.md"
PROGRAMS = {
    "crun": "crun",
    "docker": "docker.io",
    "docker-compose": "docker-compose",
    "docker-registry": "docker-registry",
    "etcd": "etcd-server",
    "haproxy": "haproxy",
    "mkfs.xfs": "xfsprogs",
    "nginx": "nginx-light",
    "pebble": "pebble",
    "pgbench": "postgresql",
    "podman": "podman",
    "restic": "restic",
    "sshd": "openssh-server",
    "wireguard-go": "wireguard-go",
    "wrk": "wrk",
}
"""The programs that the benchmarks need, and their packages in Debian."""
RUNS = {
    "takeover_2500": "takeover --agents 2500 --processes 2",
    "cluster": "cluster --only worker_lost --only worker_lost_same_heartbeat --only single_task_lost"
    " --only stall_4s --only stall_10s --only leader_killed --only leader_deaf",
    "takeover_10000": "takeover --agents 10000 --processes 2",
    "rolling": "rolling --only rolling_update --only crash",
    "writes": "writes",
    "footprint": "footprint",
    "idle_worker": "idle_worker",
    "executors": "executors",
    "fleet": "fleet --only many_replicas --only published_replicas",
    "lists": "lists --rounds 1 --only 'docker node ls' --only 'service ps large'",
    "networks": "networks --rounds 3 --only tasks --only published --only names",
    "lost_node": "lost_node --rounds 2",
    "encryption": "networks --rounds 3 --only encrypted",
    "tunnel": "tunnel",
    "relay": "relay --seconds 2",
    "raft": "raft --rounds 3 --seconds 2 --kills 10 --only one_client --only many_clients --only fail_over"
    " --only one_caller_inside --only many_callers_inside",
    "volumes": "volumes --link 1000",
    "pauses": "pauses",
    "failover": "failover --rounds 2",
    "stacks": "stacks --rounds 15",
    "round_trips": "round_trips --only current",
    "images": "images",
    "releases": "releases",
    "verdicts": "verdicts --first-seed 1000 --seeds 12",
    "outages": "outages --megabytes 200",
    "routes": "routes",
    "migration": "migration",
    "execs": "execs",
    "logs": "logs --rounds 7 --lines 200000",
}
"""For each name in the template: the benchmark's module, and its arguments."""


def run(name: str) -> Record:
    """Run one benchmark, and return its figures. Raises FigureError if it fails."""
    module, *arguments = shlex.split(RUNS[name])
    begin = time.monotonic()
    command = [sys.executable, "-m", f"benchmarks.{module}", *arguments]
    done = subprocess.run(command, cwd=PROJECT, stdout=subprocess.PIPE)
    report_progress(f"== {name}: ended after {time.monotonic() - begin:.0f} s")
    if done.returncode:
        raise FigureError(f"the benchmark exited with {done.returncode}")
    RESULTS.mkdir(exist_ok=True)
    (RESULTS / f"{name}.json").write_bytes(done.stdout)
    return record_of(TEMPLATE.read_text(), name, json.loads(done.stdout))


def read_records() -> dict[str, Record]:
    records: dict[str, Record] = json.loads(FIGURES.read_text())
    return records


def write_pages(records: dict[str, Record]) -> None:
    """Store the figures, and write them to the page and the README. Raises FigureError."""
    FIGURES.write_text(json.dumps(records, indent=1, sort_keys=True) + "\n")
    page = render(TEMPLATE.read_text(), records)
    readme = PROJECT / "README.md"
    readme.write_text(with_headlines(readme.read_text(), page))
    PAGE.write_text(page)


def renew(names: list[str]) -> list[str]:
    """Run the benchmarks, and write the pages after each. Return the names of those that failed."""
    failed = []
    for name in names:
        try:
            record = run(name)
            write_pages(read_records() | {name: record})
        except FigureError as error:
            report_progress(f"== {name}: FAILED: {error}")
            failed.append(name)
    return failed


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m benchmarks", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME", help=f"run only these of: {', '.join(RUNS)}")
    parser.add_argument("--resume", action="store_true", help="skip the benchmarks whose figures are from today")
    parser.add_argument("--write", action="store_true", help="run nothing; write the pages after a change of the text")
    options = parser.parse_args()
    if unknown := [name for name in options.names if name not in RUNS]:
        parser.error(f"the page has no benchmark {unknown[0]}: choose from {', '.join(RUNS)}")
    if options.write:
        try:
            write_pages(read_records())
        except FigureError as error:
            sys.exit(f"no page was changed: {error}")
        return
    missing = [package for program, package in PROGRAMS.items() if not shutil.which(program)]
    if missing and not options.names:  # single benchmarks need only some of them
        sys.exit(f"programs are missing: run `apt install {' '.join(missing)}`")
    today = datetime.now(UTC).date().isoformat()
    skipped = {name for name, record in read_records().items() if options.resume and record["date"] == today}
    if failed := renew([name for name in options.names or RUNS if name not in skipped]):
        sys.exit(f"the page keeps the earlier figures of these failed benchmarks: {' '.join(failed)}")


if __name__ == "__main__":
    main()
