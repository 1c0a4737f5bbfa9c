"""A stack that is in use, and in the middle of a release, while its cluster is upgraded."""

import json
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager

from tests.support.lab.shop import HOST, SERVE, Requests, script, steady_requests

PORT = 8080
DEPLOY = ("stack", "deploy", "--resolve-image=never", "-c", "-", "shop")
REPLICAS = 4
_STORE = "mkdir -p /data; echo started >>/data/starts; exec httpd -f -p 80 -h /data"


def compose_file(version: str, store_on: str, image: str = "busybox", watch: str = "2s", start: int = 0) -> str:
    """Return a stack whose `web` responds with `version`, on a route and on a port, after `start` seconds.

    It opens its port only when it has reached `store`, which adds a line to its volume at each start.
    """
    wait = f"sleep {start}; until wget -qO- store/starts; do sleep 1; done"
    web = script(f"{wait}; {SERVE}", image=image, init=True, ports=[f"{PORT}:80"], depends_on=["store"])
    web |= {"environment": {"VERSION": version}, "labels": {"version": version}}
    web["x-routes"] = [{"host": HOST, "port": 80}]
    web["deploy"] = {"replicas": REPLICAS, "update_config": {"monitor": watch}}
    store = script(_STORE, image=image, volumes=["data:/data"])
    store["deploy"] = {"placement": {"constraints": [f"node.hostname=={store_on}"]}, "update_config": {"monitor": "1s"}}
    return json.dumps({"services": {"web": web, "store": store}, "volumes": {"data": None}})


class Visitors:
    def __init__(self, clients: dict[str, Requests]) -> None:
        self._clients = clients

    def wait_for(self, version: str) -> None:
        """Wait until each node has given further responses of this version, on the route and on the port."""
        for client in self._clients.values():
            client.wait_for(version)

    @property
    def failures(self) -> dict[str, list[str]]:
        return {name: client.failures for name, client in self._clients.items() if client.failures}

    @property
    def requests(self) -> int:
        return sum(client.bodies.total() + len(client.failures) for client in self._clients.values())


@contextmanager
def visitors_on(addresses: Iterable[str]) -> Iterator[Visitors]:
    with ExitStack() as stack:
        clients = {}
        for address in addresses:
            clients[f"route on {address}"] = stack.enter_context(steady_requests(address))
            clients[f"port on {address}"] = stack.enter_context(steady_requests(address, PORT, host=""))
        yield Visitors(clients)
