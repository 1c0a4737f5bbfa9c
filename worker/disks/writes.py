"""Checks whether a disk still completes writes."""

import asyncio
import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryFile

from core.model import NodeReport
from core.model.status import ReportCode
from worker.hangs import Check

_BLOCK_DEVICES = Path("/sys/dev/block")
_COMPLETED_WRITES = 4
"""The index of this counter in a device's file `stat`."""


def disk_check(disk: Path, folder: Path, device: int) -> Check:
    """Return the check of the disk that is mounted at `disk`. It writes a file without a name into `folder`."""
    message = (
        f"the disk of {disk} hangs, so tasks there cannot write, start or stop: see `dmesg` there and the state of the "
        "provider's storage; if a snapshot has left the file system frozen, thaw it with `fsfreeze --unfreeze`"
    )
    report = NodeReport(ReportCode.HUNG_DISK, message)
    return Check(report, partial(_probe, folder), period=10, timeout=20, progress=partial(_completed_writes, device))


async def _probe(folder: Path) -> None:
    thread = ThreadPoolExecutor(1)  # a wait for a shared thread would look like a hang
    try:
        await asyncio.get_running_loop().run_in_executor(thread, _write, folder)
    finally:
        thread.shutdown(wait=False)


def _write(folder: Path) -> None:
    with suppress(OSError), TemporaryFile(dir=folder, buffering=0) as file:  # a full or read-only disk does not hang
        file.write(b"\0")
        os.fsync(file.fileno())


def _completed_writes(device: int) -> int:
    """Return the device's number of writes; 0 for a file system without one block device, such as ZFS."""
    try:
        counters = (_BLOCK_DEVICES / f"{os.major(device)}:{os.minor(device)}" / "stat").read_text()
    except OSError:
        return 0
    return int(counters.split()[_COMPLETED_WRITES])
