"""Imports the modules of a Raft member. Each member is a fork of a process that has imported this module.

The import replaces functions of `os`, so the tests' own process must not import this module.
"""

import sys

from tests.support.raft.disks import Disk

assert "raft" not in sys.modules, "it would keep references to the original functions"
DISK = Disk()
DISK.install()

import grpc  # noqa: E402, F401

import raft  # noqa: E402, F401
