"""Settings of the Python interpreter for the daemon."""

import ctypes
import gc
import sys

_COLLECTION_THRESHOLDS = (4_000, 5, 2_000)
_SWITCH_INTERVAL = 0.0001
"""Seconds."""
_M_ARENA_MAX = -8
"""An option of glibc's `mallopt`."""


def tune_interpreter() -> None:
    """Tune the garbage collector, thread switches and malloc. Call it after the program's imports.

    A full garbage collection visits every object of the store and stops the process for hundreds of milliseconds. The
    thresholds make it rare. Stored objects do not need it, because they have no reference cycles.

    A short switch interval speeds up commits, because each commit waits for several switches between the event loop's
    thread and the Raft thread.

    By default, glibc gives threads their own heaps, each of which keeps its free memory. Only one Python thread runs at
    a time, so one heap is enough.
    """
    gc.freeze()
    gc.set_threshold(*_COLLECTION_THRESHOLDS)
    sys.setswitchinterval(_SWITCH_INTERVAL)
    if mallopt := getattr(ctypes.CDLL(None), "mallopt", None):
        mallopt(_M_ARENA_MAX, 1)
