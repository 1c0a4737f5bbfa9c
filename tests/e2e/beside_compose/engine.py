"""Inspects and disturbs a project's containers through their host's engine, so in the same way on both sides."""

import os
import subprocess

from pyswarm.tools.dev import Host
from pyswarm.tools.dev.init import ENGINE_SOCKET
from tests.support.servers.engine_api import EngineApi
from tests.support.waiting import wait_for

STACK = "shop"
TIMEOUT = 300.0
"""Seconds. All services of a project start at once, maybe on a busy machine."""


class Engine:
    def __init__(self, host: Host) -> None:
        self._host = host

    @property
    def api(self) -> EngineApi:
        return EngineApi(self._host.path(ENGINE_SOCKET))  # a reboot changes the path

    def running(self) -> dict[str, str]:
        """Return the service of each running container, by the container's id."""
        services = {}
        for container in self.api.containers(status=["running"]):
            labels = container["Labels"]
            if name := labels.get("com.docker.swarm.service.name") or labels.get("com.docker.compose.service"):
                services[container["Id"]] = name.removeprefix(f"{STACK}_")
        return services

    def has_file(self, container: str, path: str) -> bool:
        return os.path.exists(self._host.path(f"/proc/{self._pid(container)}/root{path}"))

    def shell(self, service: str, script: str) -> subprocess.CompletedProcess[bytes]:
        """Run the script in the service's container, as soon as it has one."""

        def containers() -> list[str]:
            return [container for container, name in self.running().items() if name == service]

        container = wait_for(f"{service} has a container", containers)[0]
        command = ("docker", "--host", f"unix://{ENGINE_SOCKET}", "exec", container, "sh", "-ec", script)
        return self._host.run(*command, check=False, timeout=TIMEOUT)

    def crash_containers(self) -> None:
        """Kill each container's first process. After `docker kill`, the engine would ignore the restart policy."""
        pids = {self._pid(container) for container in self.running()} - {0}
        self._host.run("kill", "-KILL", *map(str, pids))
        wait_for("the engine notices the crashes", lambda: pids.isdisjoint(map(self._pid, self.running())), TIMEOUT)

    def stop(self) -> None:
        """Stop the engine as systemd does. The engine stops its containers first."""
        pid = self._host.path("/run/docker.pid").read_text().strip()
        self._host.run("kill", pid)
        wait_for("the engine has ended", lambda: not os.path.exists(self._host.path(f"/proc/{pid}")), TIMEOUT)

    def restart(self) -> None:
        self.stop()
        self._host.start_engine()
        self._host.wait_for_engine()

    def _pid(self, container: str) -> int:
        """Return the id of the container's first process on its host, or 0 if it has ended."""
        return self.api.request("GET", f"/containers/{container}/json")["State"]["Pid"]
