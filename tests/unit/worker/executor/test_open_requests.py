"""Which connections hold up a task's stop signal. The connections are real ones on the loopback interface."""

import socket
from collections.abc import Iterator

import pytest

from core.linux.tcp_connections import Connection
from tests.support.servers.connected_pair import LATER, Pair
from worker.executor.open_requests import has_open_request


@pytest.fixture
def pair() -> Iterator[Pair]:
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        socket.create_connection(listener.getsockname()) as client,
        listener.accept()[0] as server,
    ):
        yield Pair(client, server)


def test_request_is_open_until_its_response_also_on_a_kept_connection(pair: Pair):
    assert not pair.is_open_later()
    for _ in range(2):
        pair.request()
        assert pair.is_open_later()
        pair.respond()
        assert not pair.is_open_later()


@pytest.mark.parametrize("exchanges", [1, 2, 30])
def test_request_at_once_after_a_response_is_open_and_one_with_a_response_at_once_is_not(pair: Pair, exchanges: int):
    for is_open in (False, True) * 3:
        for _ in range(exchanges):
            pair.request()
            pair.respond()
        if is_open:
            pair.request()
        assert pair.is_open_later() == is_open
        if is_open:
            pair.respond()


def test_first_request_is_open_although_it_has_come_in_the_same_clock_tick_as_its_connection():
    connection = Connection(80, LATER, LATER, has_sent=False, received_bytes=1, has_queued_data=False)
    assert has_open_request(connection, waited=0)


def test_response_that_still_flows_is_open_but_a_pool_is_idle_between_two_requests():
    download = Connection(80, 1, LATER, has_sent=True, received_bytes=1, has_queued_data=False)
    assert has_open_request(download, waited=3)
    assert has_open_request(download._replace(since_sent=LATER, has_queued_data=True), waited=3)
    assert not has_open_request(download._replace(since_received=2), waited=3)
