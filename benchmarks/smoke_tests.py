"""Scores releases with a smoke test, and measures the time that a test adds. It prints JSON.

Run it with `python -m benchmarks.smoke_tests`, as root. The scores are those of `benchmarks.verdicts`, in memory, with
a test that visits five pages. For the time, one host deploys a server with two replicas, with and without a test.

  reverted  the percentage of the releases
  visits    the requests of visitors that the new version has got before its revert, in all releases together
  added_s   the seconds by which a test that takes one second delays the switch, beyond this second
"""

import argparse
import tempfile
import time
from collections.abc import Sequence
from contextlib import redirect_stdout
from itertools import count, product
from pathlib import Path
from sys import stderr
from typing import Any

from benchmarks.report import publish, summary
from core import logs
from tests.support.lab.cluster import LONG_HEARTBEAT, new_hosts
from tests.support.lab.shop import Shop, script, web
from tests.support.verdicts.tested_run import BAD, GOOD, RunWithTest

_RATES = (1 / 86_400, 6 / 60, 10)
"""Visits in a second. The first site has no visitors."""
_TEST_SECONDS = 1
_TEST = script(f"wget -qO- http://web/ && sleep {_TEST_SECONDS}", depends_on=["web"], **{"x-smoke-test": True})


def score(kinds: Sequence[str], seeds: int) -> dict[str, Any]:
    cases = list(product(kinds, _RATES, range(seeds)))
    reverted = visits = 0
    for case in cases:
        run = RunWithTest(*case)
        ending = run.release()
        if ending.is_reverted:
            reverted += 1
            visits += run.visits_until(ending.second)
    return {"n": len(cases), "reverted": round(100 * reverted / len(cases), 2), "visits": visits}


def added_times(shop: Shop, rounds: int) -> list[float]:
    versions = map(str, count(1))

    def time_to_switch(*flags: str) -> float:
        version = next(versions)
        server = web(version, init=True, deploy={"replicas": 2, "update_config": {"monitor": "1s"}})
        shop.write({"web": server, "smoke": _TEST})
        with shop.requests() as requests, shop.start("deploy", "--resolve-image=never", *flags, "shop") as command:
            begin = time.monotonic()
            while requests.last != version and not command.poll():
                time.sleep(0.01)
            seconds = time.monotonic() - begin
            output = command.communicate()[0]
        assert command.returncode == 0, output
        return seconds

    time_to_switch()
    return [time_to_switch() - time_to_switch("--skip-smoke-tests") - _TEST_SECONDS for _ in range(rounds)]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seeds", type=int, default=3, help="releases of each kind and rate")
    parser.add_argument("--rounds", type=int, default=7, help="pairs of releases on a host")
    arguments = parser.parse_args()
    logs.configure(level="error")
    results = {"bad": score(BAD, arguments.seeds), "good": score(GOOD, arguments.seeds)}
    with new_hosts(managers=1, workers=0) as cluster, tempfile.TemporaryDirectory() as folder, redirect_stdout(stderr):
        cluster.form(*LONG_HEARTBEAT)
        results["added_s"] = summary(added_times(Shop(cluster, Path(folder)), arguments.rounds))
    publish("smoke_tests", results)


if __name__ == "__main__":
    main()
