"""Runs a module of pyswarm as a program. Usage: python -m pyswarm_orchestrator.run MODULE [ARGUMENT...]"""

import runpy
import sys

if __name__ == "__main__":
    module = sys.argv.pop(1)
    runpy.run_module(module, run_name="__main__", alter_sys=True)
