"""Python loads this module if its folder is in PYTHONPATH. Under libfaketime 0.9.10, `time.sleep` fails with EINVAL."""

import select
import time


def _sleep(seconds: float) -> None:
    select.select((), (), (), seconds)


time.sleep = _sleep  # type: ignore[assignment]
