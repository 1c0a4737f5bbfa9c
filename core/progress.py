"""Messages on the progress of a joining manager."""

_JOINING = "joining the managers: "
_MEGABYTE = 10**6


def describe_snapshot(received: int, total: int, read: int) -> str:
    """Return a text with the progress of a manager that receives the cluster's state, and then reads it from its disk.

    The arguments are numbers of bytes. `total` is 0 if it is unknown.
    """
    if read:
        return f"{_JOINING}read {_megabytes(read)} of {_megabytes(received)} of the cluster's state"
    whole = f" of {_megabytes(total)}" if total else ""
    return f"{_JOINING}received {_megabytes(received)}{whole} of the cluster's state"


def describe_log(applied: int) -> str:
    """Return a text with the progress of a manager that receives log entries instead of a snapshot."""
    return f"{_JOINING}applied {applied} entries of the log"


def _megabytes(count: int) -> str:
    return f"{count / _MEGABYTE:.1f} MB"
