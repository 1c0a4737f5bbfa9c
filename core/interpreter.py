"""Settings of the Python interpreter for the daemon."""

import asyncio
import gc
import sys

from core import libc

_COLLECTION_THRESHOLDS = (4_000, 5, 2_000)
_SWITCH_INTERVAL = 0.0001
"""Seconds."""
_M_ARENA_MAX = -8
"""An option of glibc's `mallopt`."""
_RELEASE_PERIOD = 30.0
"""Seconds."""
_MIN_CHANGE = 5_000
_SMALL_HEAP = 1_500_000
"""Both count Python's memory blocks. The daemon's modules have about 500,000, which no collection visits."""
_MANY_MODULES = 100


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
    libc.call("mallopt", _M_ARENA_MAX, 1)


async def release_memory() -> None:
    """Collect all garbage whenever the heap's size has changed, and return free memory to the system.

    A small cluster would need months to reach the threshold of a full collection. A large heap is left to that
    threshold, because of the long pause. After many late imports, such as those of the manager, the objects are frozen
    like those of the first imports.
    """
    collected_at, frozen_modules = 0, len(sys.modules)
    while True:
        await asyncio.sleep(_RELEASE_PERIOD)
        blocks = sys.getallocatedblocks()
        if blocks < _SMALL_HEAP and abs(blocks - collected_at) > _MIN_CHANGE:
            gc.collect()
            collected_at = sys.getallocatedblocks()
            libc.call("malloc_trim", 0)
        if len(sys.modules) > frozen_modules + _MANY_MODULES:
            gc.freeze()
            frozen_modules = len(sys.modules)
