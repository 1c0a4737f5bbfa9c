"""A visitor that loads a page and its assets, places orders, and has long requests open. It repeats no request."""

import re
import socket
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing, contextmanager
from http.client import HTTPConnection, HTTPException
from itertools import cycle
from typing import NamedTuple

from tests.support.lab.route_load import unverified_tls

_PAGE_PAUSE = 0.25
_REPORT_PAUSE = 3.0
_REPORT = "/report?seconds=25"
"""Takes longer than a release's watch, and less than the limit for open requests."""
_TIMEOUT = 90.0
_THREADS = 200


class Site(NamedTuple):
    host: str
    addresses: tuple[str, ...]
    port: int
    """443 means HTTPS."""


class Request(NamedTuple):
    path: str
    began: float
    ended: float
    body: str
    error: str
    address: str
    page: Request | None = None
    """For an asset, the request of the page that names it."""

    @property
    def version(self) -> str:
        """The version of the application that has responded; empty if the body names none."""
        found = re.search(r"\bv\d+\b", self.body)
        return found[0] if found else ""


class _Connection(HTTPConnection):
    def __init__(self, site: Site, address: str) -> None:
        super().__init__(site.host)
        self.address = address
        self._target = (address, site.port)

    def connect(self) -> None:
        self.sock = socket.create_connection(self._target, _TIMEOUT)
        if self._target[1] == 443:
            self.sock = unverified_tls().wrap_socket(self.sock, server_hostname=self.host)


class Visitor:
    def __init__(self, site: Site) -> None:
        self.requests: list[Request] = []
        """The requests that have ended."""
        self._site = site
        self._addresses = cycle(site.addresses)

    def shop(self) -> None:
        """Load the page and the assets that it names, and place an order, all on one connection."""
        with self._connection() as connection:
            page = self._send(connection, "GET", "/")
            for asset in re.findall(r'src="([^"]+)"', page.body):
                self._send(connection, "GET", asset, page)
            self._send(connection, "POST", "/orders")

    def load_report(self) -> None:
        with self._connection() as connection:
            self._send(connection, "GET", _REPORT)

    def _connection(self) -> closing[_Connection]:
        return closing(_Connection(self._site, next(self._addresses)))

    def _send(self, connection: _Connection, method: str, path: str, page: Request | None = None) -> Request:
        began = time.time()
        try:
            connection.request(method, path)
            response = connection.getresponse()
            body = response.read().decode()
            error = "" if response.status == 200 else f"status {response.status}"
        except (OSError, HTTPException) as problem:
            connection.close()
            body, error = "", repr(problem)
        request = Request(path, began, time.time(), body, error, connection.address, page)
        self.requests.append(request)
        return request


@contextmanager
def visiting(site: Site) -> Iterator[Visitor]:
    """Visit the site until the block ends, and then wait for the open requests."""
    visitor, stopped = Visitor(site), threading.Event()
    visits: list[Future[None]] = []

    def repeat(action: Callable[[], None], pause: float) -> None:
        while not stopped.is_set():
            visits.append(pool.submit(action))
            stopped.wait(pause)

    with ThreadPoolExecutor(_THREADS) as pool:
        loops = [
            pool.submit(repeat, visitor.shop, _PAGE_PAUSE),
            pool.submit(repeat, visitor.load_report, _REPORT_PAUSE),
        ]
        try:
            yield visitor
        finally:
            stopped.set()
            for loop in loops:
                loop.result()
    for visit in visits:
        visit.result()
