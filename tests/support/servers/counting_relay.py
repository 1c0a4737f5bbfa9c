"""A relay that records the requests on a daemon's socket."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path


@asynccontextmanager
async def counting(daemon: Path, path: Path) -> AsyncIterator[list[bytearray]]:
    """Forward the socket `path` to the daemon, and yield the list of the bytes that clients send in each round trip.

    A round trip begins with the first bytes on a connection, and with the first after a response. Those of
    connections that wait at the same time count separately, so the number is never too low.
    """
    trips: list[bytearray] = []

    async def forward(client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
        responses, to_daemon = await asyncio.open_unix_connection(daemon)
        trip: bytearray | None = None

        async def copy_requests() -> None:
            nonlocal trip
            while data := await client.read(1 << 16):
                if trip is None:
                    trip = bytearray()
                    trips.append(trip)
                trip += data
                to_daemon.write(data)
            to_daemon.close()

        async def copy_responses() -> None:
            nonlocal trip
            while data := await responses.read(1 << 16):
                trip = None
                to_client.write(data)
            to_client.close()

        await asyncio.gather(copy_requests(), copy_responses())

    async with await asyncio.start_unix_server(forward, path):
        yield trips


def calls_in(trips: list[bytearray]) -> list[str]:
    """Return the method and the path of each round trip, without the API version and the query."""
    words = [trip.decode(errors="replace").split(maxsplit=2) for trip in trips]
    return [f"{method} {target.removeprefix('/v1.44').partition('?')[0]}" for method, target, _ in words]
