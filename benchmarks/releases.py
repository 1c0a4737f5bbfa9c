"""Measures what visitors get from bad releases, and how long a release takes. It prints JSON.

Run it with `python -m benchmarks.releases`, as root. The cluster has one node. Each server needs two seconds to start,
and has one replica with `order: start-first`.

  crash   the new version ends in the watch: the seconds from its last response to the old version's first
  errors  the new version gives 500 except on `/`: the failed requests, at four a second, until the command has ended
  one     the seconds of a release that changes one service
  three   the same for three services, each of which depends on the one before
"""

import argparse
import json
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http.client import HTTPException
from itertools import count
from pathlib import Path
from typing import Any, NamedTuple

from benchmarks.report import publish, report_progress, summary
from pyswarm.tools.dev import Host
from tests.support.lab.cluster import LONG_HEARTBEAT, PYSWARM, new_hosts
from tests.support.lab.shop import HOST, Requests, cgi, script, switching, web

ORDERS = "/cgi-bin/index.cgi"


class Response(NamedTuple):
    at: float
    body: str
    """Empty if the request has failed."""


def server(version: str, status: int = 200, lifetime: str = "1d") -> str:
    """Return the script of a server whose ORDERS respond with `status`. It ends after `lifetime`."""
    serve = cgi(f"echo Status: {status} X; echo; echo {version}").replace("exec httpd -f", "httpd")
    return f"sleep 2; mkdir /www; echo home > /www/index.html; {serve}; sleep {lifetime}; exit 1"


class Site:
    """The stack `shop` in the cluster of one host."""

    def __init__(self, host: Host, folder: Path) -> None:
        self._host = host
        self._file = folder / "compose.json"
        self._versions = map(str, count(1))

    def crash(self) -> float:
        self._deploy({"web": web("", server("old"), init=True)})
        with self._visitor(pause=0.02) as responses:
            self._deploy({"web": web("", server("new", lifetime="5"), init=True)})
            time.sleep(1)
        last = max(response.at for response in responses if response.body == "new")
        return min(response.at for response in responses if response.body == "old" and response.at > last) - last

    def errors(self) -> float:
        self._deploy({"web": web("", server("old"), init=True)})
        with self._visitor(pause=0.25) as responses:
            self._deploy({"web": web("", server("new", status=500), init=True)})
        return sum(not response.body for response in responses)

    def one(self) -> float:
        return self._time_of_chain(1)

    def three(self) -> float:
        return self._time_of_chain(3)

    def _time_of_chain(self, length: int) -> float:
        self._deploy(self._chain(length))
        begin = time.monotonic()
        self._deploy(self._chain(length))
        return time.monotonic() - begin

    def _chain(self, length: int) -> dict[str, Any]:
        text = server(next(self._versions))
        services = {f"s{number}": script(text, init=True, expose=[80]) for number in range(length)}
        for number in range(1, length):
            services[f"s{number}"]["depends_on"] = [f"s{number - 1}"]
        return services

    def _deploy(self, services: dict[str, Any]) -> None:
        services = {name: switching(service) for name, service in services.items()}
        self._file.write_text(json.dumps({"services": services}))
        flags = ("--resolve-image=never", "--prune", "-c", str(self._file))
        self._host.run(PYSWARM, "stack", "deploy", *flags, "shop", timeout=600, check=False)

    @contextmanager
    def _visitor(self, pause: float) -> Iterator[list[Response]]:
        client = Requests(self._host.address, 443, HOST, ORDERS)
        responses: list[Response] = []

        def visit() -> None:
            while not client.stopped.wait(pause):
                try:
                    body = client.get()
                except OSError, HTTPException:
                    body = ""
                responses.append(Response(time.monotonic(), body))

        thread = threading.Thread(target=visit)
        thread.start()
        try:
            yield responses
        finally:
            client.stopped.set()
            thread.join()


def measured(case: str, site: Site) -> float:
    run: Callable[[], float] = getattr(site, case)
    figure = run()
    report_progress(f"{case}: {figure:.2f}")
    return figure


def main() -> None:
    units = {"crash": "s", "errors": "requests", "one": "s", "three": "s"}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--only", action="append", choices=list(units))
    options = parser.parse_args()
    results = {}
    with tempfile.TemporaryDirectory() as folder, new_hosts(managers=1, workers=0) as cluster:
        host = cluster.host("m1")
        cluster.start_daemons(host.name)
        cluster.pyswarm(host.name, "init", "--advertise-addr", host.address, *LONG_HEARTBEAT)
        site = Site(host, Path(folder))
        for case in options.only or units:
            figures = [measured(case, site) for _ in range(options.rounds)]
            results[case] = {units[case]: summary(figures)}
    publish("releases", results)


if __name__ == "__main__":
    main()
