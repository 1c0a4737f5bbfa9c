"""Sends requests to web servers from a separate process.

Each request uses a new connection, and every response is checked.
"""

import asyncio
import multiprocessing
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime
from multiprocessing.connection import Connection

CLIENTS = 16
PAUSE = 0.1
"""Seconds between two requests of a client. Without a pause, the requests would take all processor time."""
TIMEOUT = 20.0
"""Seconds for a whole request."""
MOST_FAILURES = 20
"""The maximum number of recorded error messages."""

Address = tuple[str, int]


@dataclass
class Seen:
    requests: int = 0
    """The number of requests, including failed ones."""
    failures: list[str] = field(default_factory=list)
    """Error messages with their times, which help to find the reasons in the hosts' logs."""
    responses: set[str] = field(default_factory=set)


@dataclass
class Load:
    """A running load. `seen` is empty until the block of `load_on` has ended."""

    seen: Seen
    _pipe: Connection

    def requests(self) -> int:
        self._pipe.send("count")
        count: int = self._pipe.recv()
        return count


@contextmanager
def load_on(addresses: Sequence[Address]) -> Iterator[Load]:
    """Send GET / to the addresses in turn until the block ends, from CLIENTS clients at the same time."""
    context = multiprocessing.get_context("spawn")
    here, there = context.Pipe()
    process = context.Process(target=_run, args=(addresses, there), daemon=True)
    process.start()
    load = Load(Seen(), here)
    try:
        yield load
        here.send("stop")
        load.seen = here.recv()
    finally:
        process.kill()
        process.join()


def _run(addresses: Sequence[Address], pipe: Connection) -> None:
    pipe.send(asyncio.run(_load(addresses, pipe)))


async def _load(addresses: Sequence[Address], pipe: Connection) -> Seen:
    seen, stopped = Seen(), asyncio.Event()

    def listen() -> None:
        if pipe.recv() == "stop":
            stopped.set()
        else:
            pipe.send(seen.requests)

    asyncio.get_running_loop().add_reader(pipe.fileno(), listen)
    await asyncio.gather(*(_ask(addresses, number, seen, stopped) for number in range(CLIENTS)))
    return seen


async def _ask(addresses: Sequence[Address], number: int, seen: Seen, stopped: asyncio.Event) -> None:
    while not stopped.is_set():
        address = addresses[number % len(addresses)]
        number += 1
        seen.requests += 1
        try:
            async with asyncio.timeout(TIMEOUT):
                seen.responses.add(await _get(*address))
        except (OSError, TimeoutError, ValueError) as error:
            if len(seen.failures) < MOST_FAILURES:
                seen.failures.append(f"{datetime.now(UTC):%H:%M:%S.%f} {address[0]}: {error!r}")
        await asyncio.sleep(PAUSE)


async def _get(host: str, port: int) -> str:
    """Return the page at `/`. Raises OSError, or ValueError if the response is an error or incomplete."""
    reader, writer = await asyncio.open_connection(host, port)
    try:
        writer.write(f"GET / HTTP/1.0\r\nHost: {host}\r\n\r\n".encode())
        head, _, body = (await reader.read()).decode().partition("\r\n\r\n")
        if " 200 " not in head.partition("\r\n")[0] or not body.endswith("\n"):
            raise ValueError(f"the server answered {head[:60]!r} {body[:60]!r}")
        return body.strip()
    finally:
        writer.close()
