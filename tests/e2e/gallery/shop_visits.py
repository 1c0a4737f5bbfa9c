"""Repeats requests to a `Shop` during its releases, for the single tests."""

import re
import socket
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection, HTTPException
from typing import Any, NamedTuple

from tests.support.lab.route_load import unverified_tls
from tests.support.lab.shop import HOST, Shop
from tests.support.waiting import wait_for


class Response(NamedTuple):
    status: int
    """0 if no complete response has arrived."""
    body: str


def send(shop: Shop, method: str, path: str, host: str = HOST, timeout: float = 60, **request: Any) -> Response:
    """Send a request on a new connection. `request` can have `headers` and a `body`."""
    with suppress(OSError, HTTPException), closing(HTTPConnection(host)) as connection:
        connection.sock = socket.create_connection((shop.cluster.host("m1").address, 443), timeout)
        connection.sock = unverified_tls().wrap_socket(connection.sock, server_hostname=host)
        connection.request(method, path, **request)
        response = connection.getresponse()
        return Response(response.status, response.read().decode())
    return Response(0, "")


def get(shop: Shop, path: str = "/orders", host: str = HOST) -> bool:
    return send(shop, "GET", path, host, timeout=5).status == 200


@contextmanager
def visits(request: Callable[[], bool], pause: float = 0.25) -> Iterator[list[bool]]:
    """Repeat the request, which must work before the block and after it. Return whether each has succeeded."""
    results: list[bool] = []
    stopped = threading.Event()

    def repeat() -> None:
        while not stopped.wait(pause):
            pool.submit(lambda: results.append(request()))

    wait_for("a first success", request)
    with ThreadPoolExecutor(50) as pool:
        pool.submit(repeat)
        try:
            wait_for_successes(results, round(min(20, 15 / pause)))
            yield results
            wait_for_successes(results, 3)
        finally:
            stopped.set()
            print(f"{results.count(False)} of {len(results)} requests have failed")


def wait_for_successes(results: list[bool], number: int) -> None:
    wanted = len(results) + number
    wait_for(f"{number} successes in a row", lambda: len(results) >= wanted and all(results[-number:]), timeout=120)


def assert_reverted(shop: Shop, services: dict, evidence: str) -> None:
    output = shop.deploy(services, exit_code=1)
    assert shop.releases()[0]["State"] == "reverted"
    assert "--accept-errors" in output
    assert re.search(evidence, output)
    assert re.search(evidence, shop.run("releases", "shop"))
