"""When the client uses a response again, and when it asks again."""

import asyncio

import pytest

from core.errors import Unavailable
from pyswarm.client.connection import Client
from pyswarm.client.errors import ApiError
from pyswarm.client.reads import Read
from tests.support.servers.counting_relay import calls_in, counting

PING, BATCH, SERVICES = "GET /_ping", "POST /pyswarm/batch", "GET /services"


@pytest.fixture
async def calls_of(cluster, session, socket_path, tmp_path):
    """Return a function that runs steps with a client, and returns their requests."""
    async with counting(socket_path, tmp_path / "far.sock") as trips:

        async def run(steps) -> list[str]:
            await asyncio.to_thread(steps, Client(f"unix://{tmp_path / 'far.sock'}"))
            return calls_in(trips)

        yield run


async def test_responses_last_until_a_change_or_the_end_of_the_block(calls_of):
    def steps(client: Client) -> None:
        with client.remembering():
            client.get("/secrets").append("the caller's own")
            assert client.get("/secrets") == []
            client.post("/secrets/create", {"Name": "key", "Data": "eA=="})
            assert len(client.get("/secrets")) == 1
        client.get("/secrets")
        client.get("/secrets")

    assert await calls_of(steps) == [PING, "GET /secrets", "POST /secrets/create", *["GET /secrets"] * 3]


async def test_prefetched_error_is_raised_by_its_own_call(calls_of):
    def steps(client: Client) -> None:
        missing = Read("/pyswarm/services/web/findings")
        with client.remembering():
            client.prefetch([missing, Read("/services")])
            assert client.get("/services") == []
            with pytest.raises(ApiError) as raised:
                client.ask(missing)
        assert (raised.value.status, raised.value.kind) == (404, "not-found")

    assert await calls_of(steps) == [PING, BATCH]


async def test_client_asks_again_after_an_outage(calls_of, node, monkeypatch):
    def without_leader():
        raise Unavailable("there is no leader")

    def steps(client: Client) -> None:
        with client.remembering():
            with monkeypatch.context() as outage:
                outage.setattr(node, "control", without_leader)
                client.prefetch([Read("/swarm"), Read("/services")])
            with pytest.raises(ApiError):
                client.get("/swarm")
            assert client.get("/services") == []

    assert await calls_of(steps) == [PING, BATCH, SERVICES]


async def test_reads_of_a_refused_batch_are_sent_alone(calls_of):
    def steps(client: Client) -> None:
        with client.remembering():
            client.prefetch([Read("/nodes"), Read("/services")])
            assert client.get("/services") == []

    assert await calls_of(steps) == [PING, BATCH, SERVICES]
