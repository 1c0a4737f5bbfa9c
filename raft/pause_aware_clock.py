"""A clock that leaves out the time in which this process did not run."""


class PauseAwareClock:
    """Measures the run time of this process.

    If two calls are more than `step` apart, the process was probably suspended. Then only `step` is counted.
    """

    def __init__(self, step: int) -> None:
        self._step = step
        self._last: int | None = None
        self._ran = 0

    def at(self, now: int) -> int:
        """Return the run time at `now`, in the unit of `now`. Must be called at least once per `step`."""
        if self._last is not None:
            self._ran += min(now - self._last, self._step)
        self._last = now
        return self._ran
