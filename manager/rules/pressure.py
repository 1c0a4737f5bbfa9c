"""What nodes lack, and which failures of tasks a node may have caused."""

from collections.abc import Iterable

from core.levels import LEVEL_0_5
from core.model import Node, Shortage, Task
from core.model.status import ReportCode
from manager.rules.impairments import impairment_of
from manager.rules.tasks import was_rejected_by_node

_NOUNS: dict[str, str] = {Shortage.DISK: "disk space", Shortage.PIDS: "process ids"}


def shortages_of(node: Node | None) -> tuple[str, ...]:
    """Return what the node lacks. For a node of version 0.4.0, each report about a disk counts."""
    if node is None or node.description is None:
        return ()
    description = node.description
    if description.level < LEVEL_0_5 and any(report.code == ReportCode.DISK for report in description.reports):
        return (Shortage.DISK,)
    return description.shortages


def is_last_choice(node: Node | None) -> bool:
    """Return whether the node is under pressure or impaired, so that a rebalance moves nothing to it."""
    return bool(shortages_of(node) or impairment_of(node))


def named(shortages: Iterable[str]) -> str:
    """Return words such as `disk space and memory`."""
    return " and ".join(_NOUNS.get(kind, kind) for kind in shortages)


def pressure_text(shortages: Iterable[str]) -> str:
    """Return what the shortages mean, as a sentence without its subject."""
    return f"lacks {named(shortages)}, so it gets new tasks last"


def never_started(task: Task) -> bool:
    """Return whether the task has failed before its command began to run."""
    return was_rejected_by_node(task) or task.status.start_failed


def may_be_node_fault(task: Task) -> bool:
    """Return whether the task has failed in a way that another node might avoid."""
    return never_started(task) or bool(task.status.shortage)
