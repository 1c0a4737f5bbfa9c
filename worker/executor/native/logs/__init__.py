"""A container's output. conmon writes it to a file, and the daemon rotates and reads the files."""

from worker.executor.native.logs.reading import read
from worker.executor.native.logs.rotation import rotate
from worker.executor.native.logs.settings import monitor_options

__all__ = ["monitor_options", "read", "rotate"]
