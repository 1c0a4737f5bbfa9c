"""Several parts of a daemon use libnftables, each from a thread of its own."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.lab

THREADS = """
from concurrent.futures import ThreadPoolExecutor
from core.linux.nftables import Nftables

def change(number):
    nftables, rules = Nftables(), 'iif "lo" accept; ' * 400
    for _ in range(50):
        nftables.run(f"table inet t{number} {{ chain c {{ {rules} }}; }}; flush table inet t{number}")

with ThreadPoolExecutor(8) as threads:
    list(threads.map(change, range(8)))
"""


def test_threads_with_connections_of_their_own_do_not_crash_the_process() -> None:
    """The library has one list of interfaces for all connections, and frees it after each command."""
    done = subprocess.run(["unshare", "--net", sys.executable, "-c", THREADS], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
