"""Sends requests to web servers from a separate process.

Each request uses a new connection, and every response is checked.
"""

import asyncio
import multiprocessing
import socket
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from itertools import cycle
from multiprocessing.connection import Connection

CLIENTS = 16
PAUSE = 0.1
"""Seconds between two requests of a client. Without a pause, the requests would take all processor time."""
TIMEOUT = 20.0
"""Seconds for a whole request."""
MOST_FAILURES = 20
"""The maximum number of recorded error messages."""
UNREPEATED_PORTS = range(10_000, 32_768)
"""With these source ports, the clients repeat none in the two minutes in which conntrack keeps a connection."""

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
def load_on(addresses: Sequence[Address], source_ports: Sequence[int] = (0,)) -> Iterator[Load]:
    """Send GET / to the addresses in turn until the block ends, from CLIENTS clients at the same time.

    The clients use the `source_ports` in turn. With 0, the kernel chooses a port.
    """
    context = multiprocessing.get_context("spawn")
    here, there = context.Pipe()
    process = context.Process(target=_run, args=(addresses, source_ports, there), daemon=True)
    process.start()
    load = Load(Seen(), here)
    try:
        yield load
        here.send("stop")
        load.seen = here.recv()
    finally:
        process.kill()
        process.join()


def _run(addresses: Sequence[Address], source_ports: Sequence[int], pipe: Connection) -> None:
    pipe.send(asyncio.run(_load(addresses, cycle(source_ports), pipe)))


async def _load(addresses: Sequence[Address], ports: Iterator[int], pipe: Connection) -> Seen:
    seen, stopped = Seen(), asyncio.Event()

    def listen() -> None:
        if pipe.recv() == "stop":
            stopped.set()
        else:
            pipe.send(seen.requests)

    asyncio.get_running_loop().add_reader(pipe.fileno(), listen)
    await asyncio.gather(*(_ask(addresses, ports, number, seen, stopped) for number in range(CLIENTS)))
    return seen


async def _ask(
    addresses: Sequence[Address], ports: Iterator[int], number: int, seen: Seen, stopped: asyncio.Event
) -> None:
    while not stopped.is_set():
        address = addresses[number % len(addresses)]
        number += 1
        seen.requests += 1
        try:
            async with asyncio.timeout(TIMEOUT):
                seen.responses.add(await _get(*address, ports))
        except (OSError, TimeoutError, ValueError) as error:
            if len(seen.failures) < MOST_FAILURES:
                seen.failures.append(f"{datetime.now(UTC):%H:%M:%S.%f} {address[0]}: {error!r}")
        await asyncio.sleep(PAUSE)


async def _connect(address: Address, source_ports: Iterator[int]) -> socket.socket:
    client = socket.socket()
    client.setblocking(False)
    while source_port := next(source_ports):
        with suppress(OSError):  # another program has this port
            client.bind(("", source_port))
            break
    try:
        await asyncio.get_running_loop().sock_connect(client, address)
    except BaseException:
        client.close()
        raise
    return client


async def _get(host: str, port: int, source_ports: Iterator[int]) -> str:
    """Return the page at `/`. Raises OSError, or ValueError if the response is an error or incomplete."""
    reader, writer = await asyncio.open_connection(sock=await _connect((host, port), source_ports))
    try:
        writer.write(f"GET / HTTP/1.0\r\nHost: {host}\r\n\r\n".encode())
        head, _, body = (await reader.read()).decode().partition("\r\n\r\n")
        if " 200 " not in head.partition("\r\n")[0] or not body.endswith("\n"):
            raise ValueError(f"the server answered {head[:60]!r} {body[:60]!r}")
        return body.strip()
    finally:
        writer.close()
