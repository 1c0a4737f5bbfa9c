"""What nodes lack, and which failures of tasks a node may have caused."""

from collections.abc import Iterable

from core.model import Node, Shortage, Task
from manager.rules.impairments import impairment_of
from manager.rules.tasks import was_rejected_by_node

_NOUNS: dict[str, str] = {Shortage.DISK: "disk space", Shortage.PIDS: "process ids"}


def shortages_of(node: Node | None) -> tuple[str, ...]:
    """Return what the node lacks."""
    if node is None or node.description is None:
        return ()
    return node.description.shortages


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
