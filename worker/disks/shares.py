"""Checks whether the file servers of mounted volumes respond."""

import asyncio
import os
from functools import partial
from pathlib import Path

from core.model import NodeReport
from core.model.status import ReportCode
from worker.hangs import Check
from worker.threads import in_own_thread
from worker.volumes.engine import VolumesFolder

_PAUSE = 2.0
"""Seconds between two looks at a share that does not respond."""


def share_check(folder: VolumesFolder, name: str) -> Check:
    message = f"the file server of volume {name} does not respond"
    report = NodeReport(ReportCode.HUNG_SHARE, message, (name,))
    return Check(report, partial(_probe, folder, name), period=10, timeout=20)


async def _probe(folder: VolumesFolder, name: str) -> None:
    """Return when the server has responded, or when no task mounts the volume any more."""
    request: asyncio.Future[bool] | None = None
    while point := folder.mounted_shares().get(name):
        request = request or in_own_thread(partial(_responds, point))
        await asyncio.wait([request], timeout=_PAUSE)
        if request.done():
            if request.result():
                return
            request = None
            await asyncio.sleep(_PAUSE)


def _responds(point: Path) -> bool:
    """Ask for the free space, which unlike a file's attributes is not cached. This call may block."""
    try:
        os.statvfs(point)
    except OSError:  # a soft mount has timed out, or the server has withdrawn the share
        return False
    return True
