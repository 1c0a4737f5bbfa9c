"""Records repairs that users should know of, such as the removal of a damaged image. The agent reports them."""

import time
from collections import deque

from core.model.status import NodeReport, ReportCode

SHOWN_SECONDS = 24 * 3600.0
_recent: deque[tuple[float, NodeReport]] = deque(maxlen=5)
"""Repairs begin before the agent exists, so the list belongs to the process."""


def record_repair(message: str) -> None:
    _recent.append((time.monotonic(), NodeReport(ReportCode.REPAIR, message)))


def record_damaged_image(name: str) -> None:
    record_repair(
        f"the image {name} was damaged by a power cut and has been removed: tasks pull it again; "
        "if it was built or loaded on this node, build or load it again"
    )


def recent_repairs() -> tuple[NodeReport, ...]:
    return tuple(report for at, report in tuple(_recent) if time.monotonic() < at + SHOWN_SECONDS)
