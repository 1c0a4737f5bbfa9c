"""Findings about nodes whose clocks differ from the leader's."""

from collections.abc import Iterator

from core.clock import SECOND
from core.model import Node, NodeState
from core.words import pluralize
from manager.diagnosis.nodes import subject_of_node
from manager.finding import CLUSTER, Code, Finding, Severity, roughly, whole_seconds
from manager.state.store import View

_TURN_ON = "`timedatectl set-ntp true`"


def of_clocks(view: View) -> Iterator[Finding]:
    """Yield a finding for each node whose clock differs, or a single one if the leader's is probably the wrong one."""
    ready = [node for node in view.nodes() if node.status.state is NodeState.READY]
    differing = sorted((node for node in ready if node.clock_difference), key=lambda node: node.clock_difference)
    if 2 * len(differing) > len(ready):
        yield _of_leader(differing)
        return
    for node in differing:
        yield Finding(
            Code.CLOCK,
            Severity.WARNING,
            f"its clock is {_in_words(node.clock_difference)} the leader's",
            f"compare `date` on both, and run {_TURN_ON} on the one that is wrong",
            subject=subject_of_node(node),
        )


def _of_leader(differing: list[Node]) -> Finding:
    median = differing[len(differing) // 2].clock_difference
    nodes = f"{len(differing)} {pluralize(len(differing), 'node')}"
    return Finding(
        Code.CLOCK,
        Severity.WARNING,
        f"the leader's clock, which schedules follow, is about {_in_words(-median)} the clocks of {nodes}",
        f"`pyswarm node ls` shows the leader: check `date` there, and run {_TURN_ON}",
        subject=CLUSTER,
    )


def _in_words(difference: int) -> str:
    length = (
        roughly(abs(difference) + 30 * SECOND) if abs(difference) >= 120 * SECOND else whole_seconds(abs(difference))
    )
    return f"{length} {'ahead of' if difference > 0 else 'behind'}"
