"""The checker accepts linearizable histories, and refuses all other histories."""

import itertools
import math
from random import Random

import pytest

from tests.support.raft.linearizability import Operation, is_linearizable
from tests.support.raft_sim.clients import lists_are_linearizable

Action = tuple[str, object]


def register(state: object, action: Action) -> object | None:
    kind, value = action
    if kind == "write":
        return value
    return state if state == value else None


def appended(state: tuple[int, ...], action: Action) -> tuple[int, ...] | None:
    kind, value = action
    if kind == "append":
        return (*state, value)  # type: ignore[arg-type]
    return state if state == value else None


def history(*operations: tuple[str, object, float, float]) -> list[Operation[Action]]:
    return [Operation((kind, value), called, returned) for kind, value, called, returned in operations]


NEVER = math.inf
ACCEPTED = {
    "empty history": history(),
    "sequential operations": history(("write", 1, 0, 1), ("read", 1, 2, 3), ("write", 2, 4, 5), ("read", 2, 6, 7)),
    "a read during a write returns the old value": history(("write", 1, 0, 1), ("write", 2, 2, 9), ("read", 1, 3, 4)),
    "a read during a write returns the new value": history(("write", 1, 0, 1), ("write", 2, 2, 9), ("read", 2, 3, 4)),
    "two reads after concurrent writes return the same value": history(
        ("write", 1, 0, 9), ("write", 2, 0, 9), ("read", 2, 10, 11), ("read", 2, 12, 13)
    ),
    "an unanswered write was applied": history(("write", 1, 0, 1), ("write", 2, 2, NEVER), ("read", 2, 3, 4)),
    "an unanswered write was not applied": history(("write", 1, 0, 1), ("write", 2, 2, NEVER), ("read", 1, 3, 4)),
    "an unanswered write was applied late": history(
        ("write", 1, 0, 1), ("write", 2, 2, NEVER), ("read", 1, 3, 4), ("read", 2, 5, 6)
    ),
    "a read that begins at the end of a write returns the old value": history(("write", 1, 0, 5), ("read", 0, 5, 6)),
}
REFUSED = {
    "a lost write": history(("write", 1, 0, 1), ("read", 0, 2, 3)),
    "a stale read": history(("write", 1, 0, 1), ("write", 2, 2, 3), ("read", 1, 4, 5)),
    "a read returns the old value after another read returned the new value": history(
        ("write", 1, 0, 1), ("write", 2, 2, 9), ("read", 2, 3, 4), ("read", 1, 5, 6)
    ),
    "a value that was never written": history(("write", 1, 0, 1), ("read", 3, 2, 3)),
    "a value read before its write began": history(("read", 1, 0, 1), ("write", 1, 2, 3)),
    "an unanswered write is applied and undone": history(
        ("write", 1, 0, 1), ("write", 2, 2, NEVER), ("read", 2, 3, 4), ("read", 1, 5, 6)
    ),
    "two reads after concurrent writes return different values": history(
        ("write", 1, 0, 9), ("write", 2, 0, 9), ("read", 1, 10, 11), ("read", 2, 12, 13)
    ),
}


@pytest.mark.parametrize("operations", ACCEPTED.values(), ids=ACCEPTED.keys())
def test_linearizable_history_is_accepted(operations: list[Operation[Action]]) -> None:
    assert is_linearizable(operations, 0, register)


@pytest.mark.parametrize("operations", REFUSED.values(), ids=REFUSED.keys())
def test_history_that_is_not_linearizable_is_refused(operations: list[Operation[Action]]) -> None:
    assert not is_linearizable(operations, 0, register)


def test_append_that_is_applied_twice_is_refused() -> None:
    once = history(("append", 1, 0, NEVER), ("append", 2, 1, 2), ("read", (1, 2), 3, 4))
    assert is_linearizable(once, (), appended)
    twice = history(("append", 1, 0, NEVER), ("append", 2, 1, 2), ("read", (1, 2, 1), 3, 4))
    assert not is_linearizable(twice, (), appended)


def is_linearizable_by_definition(operations: list[Operation[Action]]) -> bool:
    """Try all orders of the operations, and return whether one is valid. Fast enough only for short histories."""
    open_ended = [operation for operation in operations if operation.returned == NEVER]
    answered = [operation for operation in operations if operation.returned < NEVER]
    for count in range(len(open_ended) + 1):
        for happened in itertools.combinations(open_ended, count):
            for order in itertools.permutations([*answered, *happened]):
                if fits(order):
                    return True
    return False


def fits(order: tuple[Operation[Action], ...]) -> bool:
    for position, operation in enumerate(order):
        if any(later.returned < operation.called for later in order[position + 1 :]):
            return False
    state: object = 0
    for operation in order:
        state = register(state, operation.action)
        if state is None:
            return False
    return True


def test_checker_agrees_with_the_definition_on_random_histories() -> None:
    rng = Random(1)
    results = []
    for _ in range(600):
        operations: list[Operation[Action]] = []
        for value in range(1, rng.randint(3, 6)):
            called = rng.randrange(12)
            returned = NEVER if rng.random() < 0.2 else called + rng.randrange(6)
            action: Action = ("write", value) if rng.random() < 0.5 else ("read", rng.randrange(5))
            operations.append(Operation(action, called, returned))
        result = is_linearizable(operations, 0, register)
        assert result == is_linearizable_by_definition(operations), operations
        results.append(result)
    assert min(results.count(True), results.count(False)) > 100


def test_checker_for_lists_agrees_with_the_general_checker() -> None:
    rng = Random(2)
    results = []
    for _ in range(600):
        operations: list[Operation[int | tuple[int, ...]]] = [Operation((), 0, 1)]
        values = list(range(1, rng.randint(2, 5)))
        for value in values:
            called = rng.randrange(12)
            returned = NEVER if rng.random() < 0.3 else called + rng.randrange(8)
            operations.append(Operation(value, called, returned))
        for _ in range(rng.randint(1, 3)):
            seen = rng.sample(values, k=rng.randint(0, len(values)))
            called = rng.randrange(16)
            operations.append(Operation(tuple(sorted(seen) if rng.random() < 0.7 else seen), called, called + 3))
        plain: list[Operation[Action]] = [
            Operation(("append" if isinstance(each.action, int) else "read", each.action), each.called, each.returned)
            for each in operations
        ]
        result = lists_are_linearizable(operations)
        assert result == is_linearizable(plain, (), appended), operations
        results.append(result)
    assert min(results.count(True), results.count(False)) > 30
