"""Flow control of the streams between relays."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ingress.relay.flow_control import INITIAL, LARGEST, LIMIT, Budget, ReceiveWindow, SendWindow
from ingress.relay.frames import ProtocolError

steps = st.lists(st.tuples(st.sampled_from(["send", "pass on"]), st.integers(1, LARGEST)), max_size=60)


@given(steps, st.integers(0, 4 * LARGEST))
def test_sent_data_never_exceeds_the_receivers_window(moves: list[tuple[str, int]], size: int) -> None:
    budget = Budget(size)
    sender, receiver = SendWindow(), ReceiveWindow(budget)
    held = 0
    for move, wanted in moves:
        if move == "send":
            count = min(wanted, sender.available)
            sender.available -= count
            receiver.received(count)
            held += count
        else:
            count = min(wanted, held)
            held -= count
            sender.grant(receiver.on_forwarded(count))
        assert held <= receiver.size <= LARGEST
        assert sender.available + held <= receiver.size
        assert 0 <= budget.left <= size
    receiver.close()
    assert budget.left == size


@given(st.integers(1, INITIAL))
def test_fast_reader_never_blocks_its_sender(chunk: int) -> None:
    sender, receiver = SendWindow(), ReceiveWindow(Budget(0))
    for _ in range(40):
        count = min(chunk, sender.available)
        assert count > 0
        sender.available -= count
        receiver.received(count)
        sender.grant(receiver.on_forwarded(count))


def test_fast_reader_gets_a_larger_window_while_the_budget_permits_it() -> None:
    budget = Budget(LARGEST)
    windows = [ReceiveWindow(budget) for _ in range(3)]
    for _ in range(20):
        for window in windows:
            window.received(window.size // 2)
            window.on_forwarded(window.size // 2)
    assert sum(window.size - INITIAL for window in windows) == LARGEST - budget.left <= LARGEST
    assert max(window.size for window in windows) > INITIAL


def test_a_slow_reader_keeps_its_small_window() -> None:
    window = ReceiveWindow(Budget(LARGEST))
    window.received(INITIAL)
    for _ in range(20):
        credit = window.on_forwarded(INITIAL // 2)
        window.received(credit)
    assert window.size == INITIAL


def test_data_beyond_the_window_is_a_protocol_error() -> None:
    window = ReceiveWindow(Budget(0))
    window.received(INITIAL)
    with pytest.raises(ProtocolError):
        window.received(1)


def test_excessive_window_is_a_protocol_error() -> None:
    with pytest.raises(ProtocolError):
        SendWindow().grant(LIMIT)
