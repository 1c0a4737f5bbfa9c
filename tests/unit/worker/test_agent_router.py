"""How the agent passes router states to the proxy, and the proxy's acks and traffic to the leader."""

import asyncio

import pytest

from core.codec import decode, dump, encode
from core.errors import Unavailable
from core.model import NetworkAck, NetworkUpdate
from core.model.router_messages import RoutedService, RouterChange, RouterTraffic, RouteTraffic
from tests.support.fakes.recording_proxy import RecordingProxy
from worker.network import NoNetworks

WEB, API = RoutedService("web"), RoutedService("api")


@pytest.fixture
def proxy():
    return RecordingProxy()


async def open_session(cluster):
    session = await cluster.managers["m1:2377"].session()
    session.welcome()
    return session


def traffic_of(session):
    reports = (message.router_traffic for message in session.received if message.HasField("router_traffic"))
    return [route for report in reports for route in decode(RouterTraffic, report).routes]


async def test_parts_of_a_change_are_applied_together(cluster, start_agent, proxy):
    start_agent(proxy=proxy)
    session = await open_session(cluster)
    session.send(router_change=encode(RouterChange(3, complete=True, services=(WEB,), more=True)))
    await asyncio.sleep(1)
    session.send(router_change=encode(RouterChange(3, services=(API,))))
    await session.until(lambda s: s.count("router_ack"))
    assert [(state.version, state.services) for state in proxy.states] == [(3, (API, WEB))]


async def test_state_is_applied_after_the_networks_that_preceded_it(cluster, start_agent, proxy):
    class SlowNetworks(NoNetworks):
        async def apply(self, update):
            await asyncio.sleep(10)
            return NetworkAck(update.version)

    start_agent(proxy=proxy, networks=SlowNetworks())
    session = await open_session(cluster)
    session.send(networks=dump(NetworkUpdate(1)))
    session.send(router_change=encode(RouterChange(1, complete=True)))
    await asyncio.sleep(1)
    session.send(networks=dump(NetworkUpdate(2)))
    session.send(router_change=encode(RouterChange(2, services=(WEB,))))
    applied = []
    for _ in range(3):
        applied.append([state.version for state in proxy.states])
        await asyncio.sleep(10)
    assert applied == [[], [1], [1, 2]]


async def test_next_leader_gets_unsent_counts_and_the_refusing_servers(cluster, start_agent, proxy):
    start_agent(proxy=proxy)
    first = await open_session(cluster)
    change = encode(RouterChange(1, complete=True, services=(WEB, API)))
    first.send(router_change=change)
    await first.until(lambda s: s.count("router_ack"))
    proxy.on_traffic(RouterTraffic((RouteTraffic("api", "a/", requests=1, refusing=("t1",)),)))
    await first.until(traffic_of)
    first.fail(Unavailable("connection lost"))
    second = await open_session(cluster)
    for requests, latency in ((1, 100), (3, 20)):
        proxy.on_traffic(RouterTraffic((RouteTraffic("web", "w/", False, requests, 1, 2, 3, latency, aborts=5),)))
    second.send(router_change=change)
    await second.until(traffic_of)
    assert traffic_of(second) == [
        RouteTraffic("web", "w/", False, 4, 2, 4, 6, 40, aborts=10),
        RouteTraffic("api", "a/", refusing=("t1",)),
    ]
