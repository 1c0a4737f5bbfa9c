"""Streams that share a connection between two relays."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from ingress.relay import frames
from ingress.relay.flow_control import INITIAL
from ingress.relay.frames import DATA, FIN, GOAWAY, OPEN, RESET, WINDOW, header, open_payload, split
from ingress.relay.leg import join
from ingress.relay.mux import BATCH, HANDSHAKE_LIMIT, MAX_BATCH, MAX_STREAMS, Mux
from ingress.relay.stream import Stream
from tests.unit.ingress.mux import BUDGET, Collector, Pair, StillLoop


class Cluster(Pair):
    """Two connected relays. The far one connects every stream to a Collector, which is a fake task.

    If `stuck`, the fake tasks read no data.
    """

    def __init__(self, stuck: bool = False) -> None:
        self.served: list[Collector] = []
        self.asked: list[tuple[str, int]] = []
        self.stuck = stuck
        super().__init__(self.serve)

    def serve(self, stream: Stream, task_id: str, port: int) -> None:
        self.asked.append((task_id, port))
        collector = Collector(self.stuck)
        self.served.append(collector)
        stream.accept()
        join(collector, stream)

    def open(self) -> tuple[Collector, Stream]:
        """Return a connected client and its stream."""
        responses: list[bool] = []
        stream = self.near.open("task", 80, responses.append)
        self.exchange()
        assert responses == [True]
        client = Collector()
        join(client, stream)
        return client, stream


def test_data_arrives_in_both_directions_and_the_stream_ends() -> None:
    cluster = Cluster()
    client, _ = cluster.open()
    client.give(b"question")
    cluster.exchange()
    assert cluster.asked == [("task", 80)]
    (task,) = cluster.served
    assert task.received == b"question"
    task.give(b"answer")
    assert task.other is not None
    task.other.finish()
    cluster.exchange()
    assert (client.received, client.finished) == (b"answer", True)
    assert client.other is not None
    client.other.finish()
    cluster.exchange()
    assert task.finished
    assert (cluster.near.streams, cluster.far.streams) == (0, 0)
    assert cluster.budget.left == BUDGET


@settings(max_examples=60)
@given(
    st.lists(
        st.tuples(
            st.integers(0, 2), st.booleans(), st.integers(1, 3 * INITIAL), st.sampled_from(["go", "stop", "stay"])
        ),
        min_size=1,
        max_size=30,
    )
)
def test_every_byte_arrives_once_and_in_order_despite_stalled_readers(moves: list[tuple[int, bool, int, str]]) -> None:
    cluster = Cluster()
    clients = [cluster.open()[0] for _ in range(3)]
    ends = [(client, task) for client, task in zip(clients, cluster.served, strict=True)]
    sent: dict[int, bytes] = {id(leg): b"" for pair in ends for leg in pair}
    for which, outward, size, reader in moves:
        source, sink = ends[which] if outward else ends[which][::-1]
        if reader == "stop":
            sink.stuck = True
        elif reader == "go":
            sink.release()
        if not source.under_way:
            data = bytes([size % 251]) * size
            source.give(data)
            sent[id(source)] += data
        cluster.exchange()
        assert all(leg.held <= 16 * INITIAL for pair in ends for leg in pair)
    for _ in range(len(moves) * 8):
        for pair in ends:
            for leg in pair:
                leg.release()
        cluster.exchange()
    for client, task in ends:
        assert task.received == sent[id(client)]
        assert client.received == sent[id(task)]
        assert client.under_way == task.under_way == 0
    assert cluster.reasons == []


def test_stalled_reader_receives_no_more_than_its_window() -> None:
    cluster = Cluster(stuck=True)
    client, _ = cluster.open()
    client.give(b"x" * INITIAL)
    client.give(b"y" * INITIAL)
    cluster.exchange()
    assert len(cluster.served[0].received) == INITIAL
    assert client.under_way == INITIAL


def test_short_stream_does_not_wait_for_bulk_transfers() -> None:
    """A stream waits for at most one frame from each of the other streams."""
    cluster = Cluster()
    bulky = [cluster.open()[0] for _ in range(3)]
    short, short_stream = cluster.open()
    cluster.near_wire.can_write = False
    for client in bulky:
        client.give(b"b" * INITIAL)
    short.give(b"short")
    cluster.near_wire.can_write = True
    cluster.near.writable()
    cluster.loop.end_turn()
    order = [
        stream for batch in cluster.near_wire.written for kind, stream, _ in split(memoryview(batch)) if kind == DATA
    ]
    assert len(order) == 4
    assert len(set(order)) == 4
    sizes = [len(batch) for batch in cluster.near_wire.written]
    assert all(size <= BATCH + frames.MAX_PAYLOAD + 4 * frames.HEADER_SIZE for size in sizes)
    assert short_stream.id in order


def test_bulk_streams_take_turns_frame_by_frame() -> None:
    cluster = Cluster()
    one, first = cluster.open()
    two, second = cluster.open()
    for client in (one, two):  # the windows grow to several frames
        for _ in range(12):
            client.give(b"x" * INITIAL)
            cluster.exchange()
    cluster.near_wire.can_write = False
    one.give(b"1" * (4 * frames.MAX_PAYLOAD))
    two.give(b"2" * (4 * frames.MAX_PAYLOAD))
    cluster.near_wire.can_write = True
    cluster.near.writable()
    order = [stream for batch in cluster.near_wire.written for kind, stream, _ in split(memoryview(batch))]
    assert order == [first.id, second.id] * 4


def test_refused_stream_is_answered_and_removed() -> None:
    pair = Pair(lambda stream, task_id, port: stream.refuse())
    responses: list[bool] = []
    pair.near.open("task", 80, responses.append)
    pair.exchange()
    assert responses == [False]
    assert (pair.near.streams, pair.far.streams) == (0, 0)


def test_reset_stream_also_resets_the_connection_to_the_task() -> None:
    cluster = Cluster()
    client, stream = cluster.open()
    stream.abort()
    cluster.exchange()
    assert cluster.served[0].aborted
    assert cluster.reasons == []
    assert not client.aborted  # the reset came from the client's side


def test_lost_connection_aborts_its_clients_and_refuses_pending_streams() -> None:
    cluster = Cluster()
    client, _ = cluster.open()
    responses: list[bool] = []
    cluster.near.open("task", 80, responses.append)
    cluster.near.lost("cut")
    assert client.aborted
    assert responses == [False]
    assert cluster.reasons == ["cut"]
    assert cluster.near_wire.closed


def test_retired_connection_closes_after_its_last_stream() -> None:
    cluster = Cluster()
    client, stream = cluster.open()
    cluster.far.retire()
    cluster.exchange()
    assert not cluster.near.usable
    client.give(b"still")
    cluster.exchange()
    assert cluster.served[0].received == b"still"
    stream.abort()
    cluster.exchange()
    assert cluster.near.ended
    assert cluster.far.ended


def test_pending_stream_is_refused_when_its_connection_retires() -> None:
    cluster = Cluster()
    cluster.open()
    responses: list[bool] = []
    cluster.near.open("task", 80, responses.append)
    cluster.far.retire()
    cluster.exchange()
    assert responses == [False]


def test_late_frames_of_an_ended_stream_are_ignored() -> None:
    cluster = Cluster()
    client, _ = cluster.open()
    client.give(b"data")
    cluster.loop.end_turn()  # the data is sent, but delivered only after the task has aborted the stream
    task = cluster.served[0]
    assert task.other is not None
    task.other.abort()
    cluster.exchange()
    assert cluster.reasons == []
    assert client.aborted


@pytest.mark.parametrize(
    ("kind", "stream", "payload"),
    [
        (DATA, 9, b"x"),  # never opened
        (DATA, 1, b"x" * frames.MAX_PAYLOAD + b"x"),
        (OPEN, 1, open_payload("task", 80)),  # already open
        (WINDOW, 1, frames.window_payload(2**32 - 1)),
        (frames.OPENED, 1, b""),  # the far relay has opened no stream
        (GOAWAY, 9, b""),
        (99, 1, b""),
    ],
)
def test_invalid_frame_ends_the_connection(kind: int, stream: int, payload: bytes) -> None:
    cluster = Cluster()
    cluster.open()
    cluster.far.received(memoryview(header(kind, stream, len(payload)) + payload))
    assert cluster.far.ended
    assert cluster.reasons[0].startswith("protocol error")
    assert cluster.served[0].aborted


def test_data_beyond_the_window_ends_the_connection() -> None:
    cluster = Cluster(stuck=True)
    cluster.open()
    chunk = header(DATA, 1, frames.MAX_PAYLOAD) + bytes(frames.MAX_PAYLOAD)
    for _ in range(INITIAL // frames.MAX_PAYLOAD + 1):
        cluster.far.received(memoryview(chunk))
    assert cluster.far.ended


def test_data_after_a_fin_frame_ends_the_connection() -> None:
    cluster = Cluster()
    cluster.open()
    cluster.far.received(memoryview(header(FIN, 1) + header(DATA, 1, 1) + b"x"))
    assert cluster.far.ended


def test_relay_that_accepted_the_connection_cannot_open_streams() -> None:
    cluster = Cluster()
    payload = open_payload("task", 80)
    cluster.near.received(memoryview(header(OPEN, 1, len(payload)) + payload))
    assert cluster.near.ended


def test_number_of_streams_is_limited() -> None:
    cluster = Cluster()
    for number in range(1, MAX_STREAMS + 11):
        payload = open_payload("task", 80)
        cluster.far.received(memoryview(header(OPEN, number, len(payload)) + payload))
    assert cluster.far.streams == MAX_STREAMS
    assert not cluster.far.ended


def test_relay_that_does_not_read_is_disconnected() -> None:
    pair = Pair(lambda stream, task_id, port: stream.refuse())
    pair.far_wire.can_write = False
    payload = open_payload("task", 80)
    for number in range(1, MAX_BATCH // frames.HEADER_SIZE + 2):
        pair.far.received(memoryview(header(OPEN, number, len(payload)) + payload))
    pair.loop.end_turn()
    assert pair.far.ended


@given(st.binary(max_size=300))
def test_garbage_is_handled_without_an_exception(data: bytes) -> None:
    cluster = Cluster()
    cluster.open()
    cluster.far.received(memoryview(data))
    assert cluster.far.streams <= 1 + len(data) // frames.HEADER_SIZE
    cluster.exchange()


def test_connection_is_closed_if_the_handshake_takes_too_long() -> None:
    loop, reasons = StillLoop(), []
    mux = Mux(loop, None, lambda _: None, lambda _, reason: reasons.append(reason))  # type: ignore[arg-type]
    loop.advance(HANDSHAKE_LIMIT - 1)
    assert not mux.ended
    loop.advance(1)
    assert reasons == ["no TLS connection in time"]


def test_connection_with_an_expired_certificate_accepts_no_new_streams() -> None:
    cluster = Cluster()
    cluster.open()
    cluster.loop.advance(10**18)
    assert not cluster.near.usable
    assert not cluster.near.ended


def test_aborted_stream_sends_only_a_reset() -> None:
    cluster = Cluster()
    _, stream = cluster.open()
    stream.abort()
    stream.abort()
    stream.finish()
    cluster.loop.end_turn()
    assert [kind for kind, *_ in split(memoryview(b"".join(cluster.near_wire.written)))] == [RESET]
