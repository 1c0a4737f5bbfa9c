"""Runs a range of seeds, and lists the failing ones by rule. For a single seed, it prints the stories."""

import argparse
import gc
import sys
import time
from collections import defaultdict
from collections.abc import Callable
from functools import partial

from core import logs
from tests.support.cluster_sim.mixed.broken_run import BrokenSimulation
from tests.support.cluster_sim.mixed.run import MixedSimulation
from tests.support.cluster_sim.mixed.smoke_run import SmokeSimulation
from tests.support.cluster_sim.mixed.uneven.run import simulation_of


def main() -> int:
    seeds, new_simulation = _read_arguments()
    logs.configure(level="error")
    gc.freeze()  # collections need not scan the imported modules
    began_at = time.process_time()
    lines: dict[str, list[str]] = defaultdict(list)
    failed = set()
    for seed in seeds:
        for violation in new_simulation(seed).run().violations.values():
            failed.add(seed)
            story = f"\n{violation.story}" if len(seeds) == 1 else ""
            lines[violation.rule].append(f"  seed {seed}: {violation.detail}{story}")
    for rule, found in sorted(lines.items()):
        print(f"{rule}: {len(found)}", *found, sep="\n")
    seconds = (time.process_time() - began_at) / len(seeds)
    print(f"{len(failed)} of {len(seeds)} seeds fail; {seconds:.2f} s of CPU time per seed")
    return 1 if failed else 0


def _read_arguments() -> tuple[range, Callable[[int], MixedSimulation]]:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("seeds", help="a seed like 17, or a range like 0-1999")
    variant = partial(parser.add_argument, action="store_const", dest="new_simulation", default=simulation_of)
    variant("--equal-nodes", const=MixedSimulation, help="let the nodes differ in no seed")
    variant("--broken", const=BrokenSimulation, help="let most releases fail the visitors' requests")
    variant("--smoke-tests", const=SmokeSimulation, help="give the stack smoke tests, which many releases fail")
    arguments = parser.parse_args()
    first, _, last = arguments.seeds.partition("-")
    return range(int(first), int(last or first) + 1), arguments.new_simulation


if __name__ == "__main__":
    sys.exit(main())
