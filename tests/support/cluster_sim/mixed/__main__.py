"""Runs a range of seeds, and lists the failing ones by rule. For a single seed, it prints the stories."""

import argparse
import gc
import sys
import time
from collections import defaultdict

from core import logs
from tests.support.cluster_sim.mixed.run import MixedSimulation
from tests.support.cluster_sim.mixed.uneven.run import simulation_of


def main() -> int:
    seeds, has_equal_nodes = _read_arguments()
    new_simulation = MixedSimulation if has_equal_nodes else simulation_of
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


def _read_arguments() -> tuple[range, bool]:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("seeds", help="a seed like 17, or a range like 0-1999")
    parser.add_argument("--equal-nodes", action="store_true", help="let the nodes differ in no seed")
    arguments = parser.parse_args()
    first, _, last = arguments.seeds.partition("-")
    return range(int(first), int(last or first) + 1), arguments.equal_nodes


if __name__ == "__main__":
    sys.exit(main())
