"""Runs a range of seeds, and lists the failing ones. For a single seed, it prints the events and the nodes' logs."""

import argparse
import gc
import sys
import time

from core import logs
from tests.support.node_sim.modes import MODES, run_seed
from tests.support.node_sim.world import Violation


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("mode", choices=MODES)
    parser.add_argument("seeds", help="a seed like 17, or a range like 0-1999")
    arguments = parser.parse_args()
    first, _, last = arguments.seeds.partition("-")
    seeds = range(int(first), int(last or first) + 1)
    logs.configure(level="error" if last else "info")
    gc.freeze()  # collections need not scan the imported modules
    gc.set_threshold(200_000)
    began_at, failed = time.process_time(), 0
    for seed in seeds:
        try:
            run_seed(arguments.mode, seed)
        except Violation as violation:
            failed += 1
            print(f"seed {seed}:", f"{violation.rule}: {violation.detail}" if last else violation, flush=True)
        except Exception as error:
            error.add_note(f"in seed {seed}")
            raise
    seconds = (time.process_time() - began_at) / len(seeds)
    print(f"{failed} of {len(seeds)} seeds fail; {seconds:.2f} s of CPU time per seed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
