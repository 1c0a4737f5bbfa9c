"""Further commands in running containers: health checks, hooks, and users' `exec`."""

from worker.executor.native.execs.table import NativeExecs, check

__all__ = ["NativeExecs", "check"]
