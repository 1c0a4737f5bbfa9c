"""The relay's event loop, and the measurement of a connection's load."""

import socket
from collections.abc import Callable, Iterator

import pytest

from core.clock import MILLISECOND
from ingress.io.loop import READ, Loop
from ingress.relay.mux import BUSY, HALF_LIFE, Load


class Reader:
    """Reads when the socket is readable, and calls `then` with the data."""

    def __init__(self, sock: socket.socket, then: Callable[[bytes], None]) -> None:
        self.sock = sock
        self.then = then
        self.aborted = False

    def ready(self, events: int) -> None:
        self.then(self.sock.recv(100))

    def abort(self) -> None:
        self.aborted = True


@pytest.fixture
def failures() -> list[str]:
    return []


@pytest.fixture
def loop(failures: list[str]) -> Loop:
    return Loop(failures.append)


@pytest.fixture
def pairs() -> Iterator[list[tuple[socket.socket, socket.socket]]]:
    made = [socket.socketpair() for _ in range(2)]
    yield made
    for pair in made:
        for sock in pair:
            sock.close()


Pairs = list[tuple[socket.socket, socket.socket]]


def test_failed_handler_is_aborted_and_the_others_continue(loop: Loop, failures: list[str], pairs: Pairs) -> None:
    received: list[bytes] = []
    bad = Reader(pairs[0][0], lambda data: [][1])
    good = Reader(pairs[1][0], received.append)
    for reader, (_, far) in zip((bad, good), pairs, strict=True):
        loop.watch(reader.sock, READ, reader)
        far.send(b"x")
    loop.turn()
    assert (bad.aborted, good.aborted) == (True, False)
    assert received == [b"x"]
    assert len(failures) == 1
    assert "IndexError" in failures[0]


def test_discarded_socket_gets_no_events_and_is_closed_after_the_turn(loop: Loop, pairs: Pairs) -> None:
    (one, far_one), (two, far_two) = pairs
    called: list[str] = []
    descriptors: list[int] = []

    def discard_other(name: str, other: socket.socket) -> Callable[[bytes], None]:
        def then(data: bytes) -> None:
            called.append(name)
            loop.discard(other)
            descriptors.append(other.fileno())

        return then

    loop.watch(one, READ, Reader(one, discard_other("one", two)))
    loop.watch(two, READ, Reader(two, discard_other("two", one)))
    far_one.send(b"x")
    far_two.send(b"x")
    loop.turn()
    assert len(called) == 1
    assert descriptors[0] >= 0
    assert -1 in (one.fileno(), two.fileno())


def test_timers_run_in_order_and_cancelled_ones_never_run(loop: Loop) -> None:
    order: list[str] = []
    loop.call_later(2 * MILLISECOND, lambda: order.append("second"))
    loop.call_later(1 * MILLISECOND, lambda: order.append("first"))
    loop.call_later(1 * MILLISECOND, lambda: order.append("never")).cancel()
    loop.call_later(3 * MILLISECOND, loop.stop)
    loop.run()
    assert order == ["first", "second"]


def test_end_of_turn_callback_can_add_another_one(loop: Loop) -> None:
    done: list[str] = []
    loop.at_end_of_turn(lambda: (done.append("first"), loop.at_end_of_turn(lambda: done.append("second"))))
    loop.call_later(0, lambda: None)
    loop.turn()
    assert done == ["first", "second"]


def test_load_of_a_connection_halves_in_each_half_life() -> None:
    load = Load()
    load.add(2 * BUSY, now=0)
    assert load.at(0) > BUSY
    assert load.at(HALF_LIFE) == BUSY
    assert load.at(20 * HALF_LIFE) < BUSY / 1000
