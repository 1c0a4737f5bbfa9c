"""`node upgrade --reboot` of three managers with default settings, on Debian machines with systemd."""

import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from http.client import HTTPException
from threading import Event
from typing import NamedTuple

import pytest
import yaml

from pyswarm.tools.dev.image import built_from_busybox
from tests.support.lab.engine_log import clock
from tests.support.lab.shop import HOST, SERVE, Requests, switching, web
from tests.support.system.new_machines import Machines, follow_reboots, laptop, machines
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(3000)]

__all__ = ["laptop", "machines"]
NODES = ("m1", "m2", "m3")
PORT = 8080
TARGETS = [(node, port) for node in NODES for port in (443, PORT)]


class Response(NamedTuple):
    node: str
    port: int
    began: float
    ended: float
    error: str

    def __str__(self) -> str:
        return f"{self.node}:{self.port} from {clock(self.began)} to {clock(self.ended)}: {self.error}"


@contextmanager
def visiting(machines: Machines) -> Iterator[list[Response]]:
    """Send requests to the route and the published port of each node, until the block ends."""
    responses: list[Response] = []
    stopped = Event()

    def visit(node: str, port: int) -> None:
        requests = Requests(machines.addresses[node], port, HOST if port == 443 else "")
        while not stopped.wait(0.1):
            began = time.time()
            try:
                requests.get()
                error = ""
            except (OSError, HTTPException) as problem:
                error = repr(problem)
            responses.append(Response(node, port, began, time.time(), error))

    with ThreadPoolExecutor(len(TARGETS)) as pool:
        visits = [pool.submit(visit, *target) for target in TARGETS]
        try:
            yield responses
        finally:
            stopped.set()
    for ended in visits:
        ended.result()


def wait_until_all_serve(responses: list[Response]) -> None:
    now = time.time()

    def all_serve() -> bool:
        served = {(one.node, one.port) for one in responses.copy() if one.began > now and not one.error}
        return served == set(TARGETS)

    wait_for("all nodes serve", all_serve)


def test_reboots_fail_no_request_to_a_node_that_is_up(machines, laptop, tmp_path):
    for name in NODES:
        machines.new(name).run("docker", "import", "-", "busybox", input=built_from_busybox())
    laptop.pyswarm("init", "--ssh", "root@m1")
    laptop.pyswarm("node", "add", "--role", "manager", "root@m2", "root@m3")
    service = switching(web("1", f"sleep 5; {SERVE}")) | {"ports": [f"{PORT}:80"]}
    (tmp_path / "compose.yaml").write_text(yaml.safe_dump({"services": {"web": service}}))
    laptop.pyswarm("stack", "deploy", "--resolve-image=never", "shop", cwd=tmp_path)

    with visiting(machines) as responses:
        wait_until_all_serve(responses)
        with laptop.start("node", "upgrade", "--reboot", "--yes") as command:
            downtimes = follow_reboots(command, machines)
        assert (command.returncode, sorted(downtimes)) == (0, list(NODES))
        wait_until_all_serve(responses)

    def node_was_up(response: Response) -> bool:
        down, up = downtimes[response.node]
        return response.ended < down or up < response.began

    counted = list(filter(node_was_up, responses))
    failed = [str(response) for response in counted if response.error]
    assert not failed, "\n".join([f"{len(failed)} of {len(counted)} requests failed", *failed])
