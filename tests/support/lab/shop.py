"""A small shop with a migration, for tests of releases on the lab's hosts, and a client that uses it all the time."""

import socket
import subprocess
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any

import yaml

from tests.support.lab.cluster import PYSWARM, Cluster, new_hosts
from tests.support.lab.route_load import unverified_tls
from tests.support.waiting import wait_for

HOST = "shop.test"
SERVE = 'mkdir -p /www; echo "$VERSION" > /www/index.html; exec httpd -f -p 80 -h /www'
"""A script that responds with the variable VERSION."""
_PAUSE = 0.05
"""Seconds between two requests, so that the cluster gets processor time too."""


class Requests:
    """GET requests, each on a new connection. With `host`, they use this name, and HTTPS unless the port is 80."""

    def __init__(self, address: str, port: int, host: str = "", path: str = "/") -> None:
        self.failures: list[str] = []
        self.bodies: Counter[str] = Counter()
        self.sequence: list[str] = []
        """The bodies in their order, without immediate repetitions."""
        self.last = ""
        """The body of the last response; empty after a failure."""
        self.stopped = threading.Event()
        self._address, self._port, self._host = address, port, host
        self._path = path

    def wait_for(self, body: str) -> None:
        """Wait for ten more responses with this body."""
        wanted = self.bodies[body] + 10
        wait_for(f"responses with {body!r}", lambda: self.bodies[body] >= wanted)

    def run(self) -> None:
        while not self.stopped.wait(_PAUSE):
            try:
                self.last = self.get()
                self.bodies[self.last] += 1
                if self.sequence[-1:] != [self.last]:
                    self.sequence.append(self.last)
            except (OSError, HTTPException) as error:
                self.last = ""
                self.failures.append(repr(error))

    def get(self) -> str:
        connection = HTTPConnection(self._host or self._address)
        try:
            connection.sock = socket.create_connection((self._address, self._port), 30)
            if self._host and self._port != 80:
                connection.sock = unverified_tls().wrap_socket(connection.sock, server_hostname=self._host)
            connection.request("GET", self._path)
            response = connection.getresponse()
            if response.status != 200:
                raise HTTPException(f"status {response.status}")
            return response.read().decode().strip()
        finally:
            connection.close()


@contextmanager
def steady_requests(address: str, port: int = 443, host: str = HOST, path: str = "/") -> Iterator[Requests]:
    """Send requests until the block ends. Give an empty `host` for plain HTTP."""
    requests = Requests(address, port, host, path)
    thread = threading.Thread(target=requests.run, daemon=True)
    thread.start()
    try:
        yield requests
    finally:
        requests.stopped.set()
        thread.join()


def script(text: str, **keys: Any) -> dict[str, Any]:
    """Return a service of a compose file that runs a shell script. It has no health check."""
    command = ["sh", "-c", text.replace("$", "$$")]
    return {"image": "busybox", "command": command, "stop_grace_period": "1s", **keys}


def cgi(commands: str) -> str:
    """Return the script of a server that runs `commands` for each request to `/`, and to `/cgi-bin/index.cgi`."""
    file = "/www/cgi-bin/index.cgi"
    write = f"mkdir -p /www/cgi-bin; printf '#!/bin/sh\\n%s' '{commands}' > {file}; chmod +x {file}"
    return f"{write}; exec httpd -f -p 80 -h /www"


def web(version: str, text: str = SERVE, **keys: Any) -> dict[str, Any]:
    """Return a service with a route, unless it gets `ports`."""
    route = {} if "ports" in keys else {"x-routes": [{"host": HOST, "port": 80}]}
    return script(text, environment={"VERSION": version}, **route, **keys)


def switching(service: dict[str, Any]) -> dict[str, Any]:
    """Return the service with `order: start-first`, without which a single replica gets no switch."""
    deploy = service.get("deploy", {})
    update = deploy.get("update_config", {}) | {"order": "start-first"}
    return service | {"deploy": deploy | {"update_config": update}}


def with_migration(service: dict[str, Any], text: str) -> dict[str, Any]:
    """Return the services `web` and `migrate`, which runs the script `text` first."""
    order = {"depends_on": {"migrate": {"condition": "service_completed_successfully"}}}
    return {"web": service | order, "migrate": script(text)}


class Shop:
    """The stack `shop` in the folder `folder`. Its commands run on m1."""

    def __init__(self, cluster: Cluster, folder: Path) -> None:
        self.cluster, self.folder = cluster, folder

    def write(self, services: dict[str, Any], **sections: Any) -> None:
        (self.folder / "compose.yaml").write_text(yaml.safe_dump({"services": services, **sections}))

    def start(self, *arguments: str, host: str = "m1") -> subprocess.Popen[str]:
        """Start a `pyswarm stack` command. Its standard output includes its errors."""
        command = self.cluster.host(host).command("env", "-C", str(self.folder), PYSWARM, "stack", *arguments)
        return subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def run(self, *arguments: str, exit_code: int = 0) -> str:
        """Run a `pyswarm stack` command, check its exit code, and return its output."""
        process = self.start(*arguments)
        output = process.communicate()[0]
        print(f"$ pyswarm stack {' '.join(arguments)}\n{output}")  # pytest shows this after a failure
        assert process.returncode == exit_code, output
        return output

    def deploy(self, services: dict[str, Any], *flags: str, exit_code: int = 0, **sections: Any) -> str:
        self.write(services, **sections)
        return self.run("deploy", "--resolve-image=never", *flags, "shop", exit_code=exit_code)

    def running(self, service: str = "web") -> set[str]:
        """Return the ids of the service's running tasks."""
        return {task["ID"] for task in self.cluster.running(f"shop_{service}")}

    def wait_until_open(self, service: str) -> None:
        """Wait until the agent has reported the port of a first task, which did not wait for it."""

        def listens() -> bool:
            tasks = self.cluster.running(f"shop_{service}")
            return any(task["Status"]["Readiness"].get("OpenPorts") for task in tasks)

        wait_for(f"{service} listens", listens)

    def releases(self) -> list[Any]:
        found: list[Any] = self.cluster.api("m1").get("/pyswarm/stacks/shop/releases")
        return found

    def requests(self) -> Any:
        """Return a context manager that sends requests to the shop's route."""
        return steady_requests(self.cluster.host("m1").address)


@contextmanager
def safe_cluster(managers: int = 3) -> Iterator[Cluster]:
    """Create a cluster with the policy `safe`, and with a native worker."""
    with new_hosts(managers=managers, workers=1, native=["w1"]) as cluster:
        cluster.form()
        yield cluster
