"""A project with files that its stack `shop` mounts, deployed to the lab's hosts."""

import json
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from pyswarm.tools.dev.init import ENGINE_SOCKET
from tests.support.lab.cluster import Cluster

_WAIT = "trap exit TERM; sleep 10000 & wait"


class Project:
    """`command` runs pyswarm with these arguments. By default it runs in this process, and copies the files."""

    def __init__(self, cluster: Cluster, folder: Path, command: Callable[..., str] | None = None) -> None:
        self.folder = folder
        self._cluster = cluster
        self._command = command
        self._services: dict[str, Any] = {}

    def write(self, files: Mapping[str, str]) -> None:
        for name, text in files.items():
            (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / name).write_text(text)

    def service(self, name: str, *volumes: str, node: str = "", deploy: Mapping[str, Any] = {}, **keys: Any) -> None:
        """Add or replace a service."""
        placement = {"placement": {"constraints": [f"node.hostname=={node}"]}} if node else {}
        quick = {key: {"monitor": "100ms"} for key in ("update_config", "rollback_config")}
        basics = {"image": "busybox", "command": ["sh", "-c", _WAIT], "network_mode": "host"}
        self._services[name] = basics | keys | {"volumes": volumes, "deploy": placement | quick | dict(deploy)}
        self.write({"compose.yml": json.dumps({"services": self._services})})

    def run(self, verb: str, *flags: str, check: bool = True) -> str:
        """Run `stack deploy` or `stack plan`, and return its output and errors."""
        arguments = ("-c", str(self.folder / "compose.yml"), "--resolve-image", "never", *flags, "shop")
        if self._command is not None:
            return self._command("stack", verb, *arguments, check=check)
        return self._cluster.pyswarm("m1", "stack", verb, "--project-paths", "copy", *arguments, check=check)

    def deploy(self, *flags: str) -> str:
        return self.run("deploy", "--detach=false", *flags)

    def tasks(self) -> dict[str, set[str]]:
        return {name: {task["ID"] for task in self._cluster.running(f"shop_{name}")} for name in self._services}

    def shell(self, service: str, script: str) -> str:
        """Run the script in the service's running tasks, and return the output."""
        hosts = {node["ID"]: name for name, node in self._cluster.nodes().items()}
        output = b""
        for task in self._cluster.running(f"shop_{service}"):
            command = ("exec", task["Status"]["ContainerStatus"]["ContainerID"], "sh", "-c", script)
            host = self._cluster.host(hosts[task["NodeID"]])
            output += host.run("docker", "-H", f"unix://{ENGINE_SOCKET}", *command).stdout
        return output.decode()
