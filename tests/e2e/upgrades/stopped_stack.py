"""The stack `till`, which has stored variables and is stopped."""

import json
from dataclasses import dataclass
from pathlib import Path

from tests.support.lab.cluster import Cluster
from tests.support.lab.installations import Command

_SERVICES = ("till_app", "till_agent")


@dataclass(frozen=True)
class StoppedStack:
    cluster: Cluster
    file: Path

    def create(self, released: Command) -> None:
        service = {
            "image": "busybox",
            "command": "sleep 1d",
            "environment": {"DEPLOYED": "${GREETING}"},
            "stop_grace_period": "0s",
        }
        quick = {"update_config": {"monitor": "1s"}}
        services = {"app": service | {"deploy": quick}, "agent": service | {"deploy": quick | {"mode": "global"}}}
        self.file.write_text(json.dumps({"services": services}))
        released.run("env", "set", "--stack=till", "GREETING=first", "UNUSED=two words")
        self._deploy(released)
        released.run("stop", "till")
        released.run("env", "set", "--stack=till", "GREETING=second")  # for the next deployment
        self.check_is_stopped(released)

    def check_is_stopped(self, command: Command) -> None:
        assert set(command.run("ps", "till", "--format", "{{.State}}").split()) == {"stopped"}
        assert not any(self.cluster.running(service, command.host.name) for service in _SERVICES)
        assert command.run("env", "ls", "--stack=till").split()[-2:] == ["GREETING", "UNUSED"]
        assert "two words" in command.run("env", "export", "--stack=till")

    def check_starts_and_deploys(self, command: Command) -> None:
        """Check that `start` keeps the deployed value, and that a deployment takes the stored one."""
        self.check_is_stopped(command)
        command.run("start", "till")
        assert all(self.cluster.running(service, command.host.name) for service in _SERVICES)
        assert self._deployed_value(command) == "first"
        self._deploy(command)
        assert self._deployed_value(command) == "second"

    def _deploy(self, command: Command) -> None:
        command.run("deploy", "--resolve-image=never", f"-c={self.file}", "--stack=till")

    def _deployed_value(self, command: Command) -> str:
        return command.run("exec", "till_app", "sh", "-c", "echo $DEPLOYED").strip()
