"""Small messages of a session are combined, and separated again."""

from core.transport.batching import batch, unbatch
from proto import dispatcher_pb2 as pb


def small(number):
    return pb.DispatcherMessage(status_ack=pb.StatusAck(sequence=number))


def test_small_messages_are_sent_as_one_and_arrive_in_the_same_order():
    messages = [small(number) for number in (1, 2, 3)]
    (sent,) = batch(messages)
    arrived = pb.DispatcherMessage.FromString(sent.SerializeToString())
    assert [part.status_ack.sequence for part in unbatch(arrived)] == [1, 2, 3]


def test_large_messages_are_sent_alone():
    messages = [small(1), pb.DispatcherMessage(networks=b"x" * 20_000), small(2), small(3)]
    sent = list(batch(messages))
    assert [len(part.following) for part in sent] == [0, 0, 1]
    assert [part.WhichOneof("body") for part in sent] == ["status_ack", "networks", "status_ack"]


def test_messages_that_several_sessions_send_do_not_change():
    shared = small(1)
    assert [len(sent.following) for sent in (*batch([shared, small(2)]), *batch([shared, small(3)]))] == [1, 1]
    assert not shared.following


def test_nothing_is_sent_for_no_messages():
    assert list(batch([])) == []
