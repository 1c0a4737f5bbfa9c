"""Checks whether a history of concurrent operations is linearizable.

Each operation must take effect at one moment between its call and its return. An operation that did not return may take
effect at any time after its call, or never.

The algorithm is by Wing and Gong, "Testing and verifying concurrent objects" (1993). The cache of the visited states is
by Lowe, "Testing for linearizability" (2017).
"""

import math
from collections.abc import Callable, Hashable, Iterable
from dataclasses import dataclass
from typing import Any


@dataclass(slots=True)
class Operation[Action]:
    action: Action
    called: float
    returned: float = math.inf


class _Node[Action]:
    """A call or a return in the linked list of pending operations, ordered by time."""

    __slots__ = ("after", "before", "is_call", "number", "operation", "other")

    def __init__(self, operation: Operation[Action], number: int, is_call: bool) -> None:
        self.operation = operation
        self.number = number
        self.is_call = is_call
        self.other: _Node[Action] = self
        self.before: _Node[Action] | None = None
        self.after: _Node[Action] | None = None

    def lift(self) -> None:
        """Remove a call and its return from the list."""
        for node in (self, self.other):
            assert node.before is not None
            node.before.after = node.after
            if node.after is not None:
                node.after.before = node.before

    def put_back(self) -> None:
        for node in (self.other, self):
            assert node.before is not None
            node.before.after = node
            if node.after is not None:
                node.after.before = node


def is_linearizable[Action](
    history: Iterable[Operation[Action]], initial: Hashable, step: Callable[[Any, Action], Hashable | None]
) -> bool:
    """Return whether `history` is linearizable from the state `initial`.

    `step` returns the state after an action, or None if the action's recorded result is impossible.
    """
    operations = list(history)
    head = _linked(operations)
    open_ends = sum(operation.returned < math.inf for operation in operations)
    state: Hashable | None = initial
    taken = 0
    seen = {(taken, state)}
    stack: list[tuple[_Node[Action], Hashable | None]] = []
    node = head.after
    while open_ends:
        assert node is not None, "the list still contains a return"
        if node.is_call:
            following = step(state, node.operation.action)
            key = (taken | 1 << node.number, following)
            if following is not None and key not in seen:
                seen.add(key)
                stack.append((node, state))
                state, taken = following, key[0]
                open_ends -= node.operation.returned < math.inf
                node.lift()
                node = head.after
            else:
                node = node.after
        else:  # the operation returned before it was applied, so undo the latest applied operation
            if not stack:
                return False
            node, state = stack.pop()
            taken &= ~(1 << node.number)
            open_ends += node.operation.returned < math.inf
            node.put_back()
            node = node.after
    return True


def _linked[Action](operations: list[Operation[Action]]) -> _Node[Action]:
    nodes: list[tuple[float, bool, int, _Node[Action]]] = []
    for number, operation in enumerate(operations):
        call, back = _Node(operation, number, True), _Node(operation, number, False)
        call.other, back.other = back, call
        nodes += [(operation.called, False, number, call), (operation.returned, True, number, back)]
    head: _Node[Action] = _Node(Operation(None, 0), -1, True)  # type: ignore[arg-type]
    last = head
    for *_, node in sorted(nodes, key=lambda entry: entry[:3]):
        last.after, node.before = node, last
        last = node
    return head
