"""The cluster's limit for the size of each task's log."""

from core.model import LogDriver

DEFAULT = 50 << 20
SMALLEST = 64 << 10
UNROTATED_DRIVER = "json-file"
"""The default driver. All others either have a limit of their own, or keep no files."""
_FILES = 5


def with_limit(driver: LogDriver, limit: int) -> LogDriver:
    """Return the driver with options that keep its files below `limit` bytes, unless it has a size already."""
    if not limit or driver.name != UNROTATED_DRIVER or "max-size" in driver.options:
        return driver
    return LogDriver(
        driver.name, frozendict({"max-file": str(_FILES), **driver.options, "max-size": str(limit // _FILES)})
    )
