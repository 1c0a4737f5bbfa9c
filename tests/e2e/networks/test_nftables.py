"""Several parts of a daemon use libnftables, each from a thread of its own, and a daemon has many open files."""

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
MANY_FILES = """
import os, resource
from core.linux.nftables import Nftables

early = Nftables()
resource.setrlimit(resource.RLIMIT_NOFILE, (2048, 2048))
files = [open(os.devnull) for _ in range(1100)]
before = len(os.listdir("/proc/self/fd"))
late = Nftables()
late.run("add table inet late")
early.run("add table inet early")
assert late.run("list tables") == "table inet late\\ntable inet early\\n"
assert late.sender != early.sender
late.close()
assert len(os.listdir("/proc/self/fd")) == before
"""


def test_threads_with_connections_of_their_own_do_not_crash_the_process() -> None:
    """The library has one list of interfaces for all connections, and frees it after each command."""
    done = subprocess.run(["unshare", "--net", sys.executable, "-c", THREADS], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr


def test_more_than_1024_open_files_do_not_crash_the_process() -> None:
    done = subprocess.run(["unshare", "--net", sys.executable, "-c", MANY_FILES], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
