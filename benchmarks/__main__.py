"""Runs the benchmarks, and writes their figures to docs/performance.md and to the README.

`python -m benchmarks` needs root, and a machine on which nothing else runs. The page's text is in
benchmarks/performance.md.in. The results of each benchmark are kept in .benchmarks/.
"""

import argparse
import json
import shlex
import shutil
import subprocess
import sys
import time
from pathlib import Path

from benchmarks.page import FigureError, render, runs_in_section, with_headlines, with_section
from benchmarks.report import report_progress

PROJECT = Path(__file__).parents[1]
RESULTS = PROJECT / ".benchmarks"
TEMPLATE = PROJECT / "benchmarks/performance.md.in"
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
    "wrk": "wrk",
}
"""The programs that the benchmarks need, and their packages in Debian."""
RUNS = {
    "takeover_2500": "takeover --agents 2500 --processes 2",
    "cluster": "cluster --only footprint --only one_replica --only worker_lost --only worker_lost_same_heartbeat"
    " --only single_task_lost --only stall_4s --only stall_10s --only leader_killed",
    "takeover_10000": "takeover --agents 10000 --processes 2",
    "rolling": "rolling --only rolling_update --only crash",
    "writes": "writes",
    "footprint": "footprint",
    "executors": "executors",
    "fleet": "fleet --only one_replica --only many_replicas --only published_replicas",
    "lists": "lists --rounds 1 --only 'docker node ls' --only 'docker service ls' --only 'service ps large'",
    "scheduler": "scheduler --rounds 3 --only '1k nodes, 100k services of one task'"
    " --only '10k nodes, one service of 10k'",
    "store": "store",
    "changes": "changes",
    "networks": "networks --rounds 3 --only tasks --only published --only names",
    "lost_node": "lost_node --rounds 2",
    "tunnel": "tunnel",
    "relay": "relay --seconds 2",
    "raft": "raft --rounds 3 --seconds 2 --kills 10 --only one_client --only many_clients --only fail_over",
    "volumes": "volumes --link 1000",
    "pauses": "pauses",
    "failover": "failover --rounds 2",
    "stacks": "stacks --rounds 15",
    "round_trips": "round_trips",
    "images": "images",
    "releases": "releases",
    "verdicts": "verdicts --first-seed 1000 --seeds 12",
    "route_rate": "route_rate",
    "outages": "outages --megabytes 200",
    "routes": "routes",
    "cron": "cron",
    "migration": "migration",
    "execs": "execs",
    "logs": "logs --rounds 3 --lines 200000",
}
"""For each name in the template: the benchmark's module, and its arguments."""


def run(name: str) -> None:
    """Run one benchmark, and store its results."""
    module, *arguments = shlex.split(RUNS[name])
    begin = time.monotonic()
    command = [sys.executable, "-m", f"benchmarks.{module}", *arguments]
    done = subprocess.run(command, cwd=PROJECT, stdout=subprocess.PIPE)
    if done.returncode == 0:
        (RESULTS / f"{name}.json").write_bytes(done.stdout)
    report_progress(f"== {name}: {'FAILED' if done.returncode else 'done'} after {time.monotonic() - begin:.0f} s")


def renew_pages(section: str | None, resume: bool) -> None:
    """Run the benchmarks of one section or of the whole page, and write their figures."""
    template = TEMPLATE.read_text()
    names = runs_in_section(template, section) if section else set(RUNS)
    files = {name: RESULTS / f"{name}.json" for name in RUNS if name in names}
    RESULTS.mkdir(exist_ok=True)
    if not resume:
        for file in files.values():
            file.unlink(missing_ok=True)
    for name, file in files.items():
        if not file.exists():
            run(name)
    reports = {name: json.loads(file.read_text()) for name, file in files.items() if file.exists()}
    page = with_section(PAGE.read_text(), template, section, reports) if section else render(template, reports)
    readme = PROJECT / "README.md"
    readme.write_text(with_headlines(readme.read_text(), page))
    PAGE.write_text(page)


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m benchmarks", description=__doc__)
    parser.add_argument("--resume", action="store_true", help="run only the benchmarks without results in .benchmarks/")
    parser.add_argument("--section", metavar="HEADING", help="renew only this section, which must state its own date")
    options = parser.parse_args()
    missing = [package for program, package in PROGRAMS.items() if not shutil.which(program)]
    if missing and not options.section:  # a section needs only some of them
        sys.exit(f"programs are missing: run `apt install {' '.join(missing)}`")
    try:
        renew_pages(options.section, options.resume)
    except FigureError as error:
        sys.exit(f"no page was changed: {error}")


if __name__ == "__main__":
    main()
