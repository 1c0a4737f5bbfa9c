"""Imports the modules of a Raft member. Each member is a fork of a process that has imported this module.

The import replaces functions of `os`, so the tests' own process must not import this module.
"""

from tests.support.raft.disks import Disk

DISK = Disk()
DISK.install()  # before the imports below, because some of these modules keep references to the functions

import grpc  # noqa: E402, F401

import raft  # noqa: E402, F401
