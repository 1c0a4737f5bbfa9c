"""How the agent applies ingress states, which are the routes of published ports, and acknowledges them."""

import asyncio

from core.errors import Unavailable
from core.model import IngressAck, PortError
from proto import model_pb2


async def open_session(cluster):
    session = await cluster.managers["m1:2377"].session()
    session.welcome()
    return session


class SlowPorts:
    """Needs 10 s to apply an ingress state."""

    def __init__(self):
        self.applied = []

    async def apply(self, state):
        await asyncio.sleep(10)
        self.applied.append(state.version)
        return IngressAck(version=state.version, errors=(PortError(8080, "in use"),))


async def test_outdated_ingress_states_are_skipped(cluster, start_agent):
    ports = SlowPorts()
    start_agent(published_ports=ports)
    session = await open_session(cluster)
    for version in (1, 2, 3):
        session.send(ingress_change=model_pb2.IngressChange(version=version))
        await asyncio.sleep(1)
    await session.until(lambda s: s.count("ingress_ack") == 2)
    assert ports.applied == [1, 3]
    acks = [message.ingress_ack for message in session.received if message.HasField("ingress_ack")]
    assert [ack.version for ack in acks] == [1, 3]
    assert acks[0].errors[0].message == "in use"


async def test_ingress_state_is_retried_until_it_is_applied_and_then_acknowledged(cluster, start_agent):
    class Failing(SlowPorts):
        async def apply(self, state):
            self.applied.append(state.version)
            if len(self.applied) < 3:
                raise OSError("the relay restarts")
            return IngressAck(version=state.version)

    ports = Failing()
    start_agent(published_ports=ports)
    session = await open_session(cluster)
    session.send(ingress_change=model_pb2.IngressChange(version=7))
    await session.until(lambda s: s.count("ingress_ack"))
    assert ports.applied == [7, 7, 7]


async def test_ingress_acknowledgement_of_an_ended_session_is_dropped(cluster, start_agent):
    ports = SlowPorts()
    start_agent(published_ports=ports)
    first = await open_session(cluster)
    first.send(ingress_change=model_pb2.IngressChange(version=9))
    await asyncio.sleep(1)
    first.fail(Unavailable("connection lost"))
    second = await open_session(cluster)
    second.send(ingress_change=model_pb2.IngressChange(version=4))
    await second.until(lambda s: s.count("ingress_ack"))
    assert [m.ingress_ack.version for m in second.received if m.HasField("ingress_ack")] == [4]
    assert ports.applied == [9, 4]
