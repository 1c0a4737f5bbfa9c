"""The two sides of each comparison: a project on one host, under Docker Compose or under pyswarm."""

import shutil
import subprocess
import time
from abc import ABC, abstractmethod
from pathlib import Path

from pyswarm.tools.dev.init import ENGINE_SOCKET
from tests.e2e.beside_compose.engine import STACK, TIMEOUT, Engine
from tests.support.lab.cluster import Cluster, ignoring_errors
from tests.support.servers.versions import PROJECT
from tests.support.system.conda import conda_program
from tests.support.waiting import wait_for

_COMPOSE = "docker-compose=2.40"
_INSTALLATION = PROJECT / ".clients/compose-2.40"
_REPORT_SECONDS = 6
"""A node needs about five seconds to report that a volume has written files."""
_ENDED = {"complete", "failed", "rejected", "shutdown"}


class Side(ABC):
    """`folder` is the project's folder, and `variables` go into its file .env."""

    def __init__(self, cluster: Cluster, folder: Path) -> None:
        self.cluster = cluster
        self.host = cluster.host("m1")
        self.engine = Engine(self.host)
        self.folder = folder
        self.variables = {"VERSION": "1", "SETTING": "1", "OTHER_SETTING": "1"}

    def use(self, file: str, name: str = "compose.yaml") -> None:
        """Copy a file of this suite into the project."""
        shutil.copy(Path(__file__).parent / file, self.folder / name)

    def deploy(self, **variables: str) -> bool:
        """Deploy the project with these changes of its variables. Return whether the command has succeeded."""
        self.variables |= variables
        lines = [f"{name}={value}\n" for name, value in self.variables.items()]
        (self.folder / ".env").write_text("".join(lines))
        return self._deploy()

    def reboot(self) -> None:
        self.engine.stop()
        self.host.poweroff()
        self.host.boot()
        self.host.wait_for_engine()

    @abstractmethod
    def restart(self) -> bool:
        """Restart all services. Return whether the command has succeeded."""

    @abstractmethod
    def settle(self) -> None:
        """Wait until no container is about to start or stop."""

    @abstractmethod
    def _deploy(self) -> bool: ...


class Compose(Side):
    def restart(self) -> bool:
        return subprocess.run([*self._command(), "restart"], cwd=self.folder).returncode == 0

    def settle(self) -> None:
        wait_for("no container is restarting", lambda: not self.engine.api.containers(status=["restarting"]), TIMEOUT)

    def _deploy(self) -> bool:
        # The quick tier loads this folder's fixtures too, without this library.
        from testcontainers.compose import DockerCompose

        project = DockerCompose(self.folder, build=True, wait=False)
        project.compose_command_property = self._command()
        try:
            project.start()
        except subprocess.CalledProcessError:  # testcontainers has logged the output
            return False
        return True

    def _command(self) -> list[str]:
        program = conda_program(_COMPOSE, "docker-compose", _INSTALLATION)
        engine = f"unix://{self.host.path(ENGINE_SOCKET)}"
        return ["env", "DOCKER_BUILDKIT=0", str(program), "--host", engine, "--project-name", STACK]


class Pyswarm(Side):
    """A cluster of one node with the default settings, and with the code in the folder `source`."""

    def __init__(self, cluster: Cluster, folder: Path, source: Path = PROJECT) -> None:
        super().__init__(cluster, folder)
        self.source = source
        self.deploy_flags: list[str] = []
        cluster.start_daemon_from(source, "m1")
        cluster.form()

    def restart(self) -> bool:
        return self._run("stack", "restart", STACK)

    def reboot(self) -> None:
        self.cluster.stop_daemon("m1")
        super().reboot()

    def settle(self) -> None:
        def stays_settled() -> bool:
            if not self._is_settled():
                return False
            time.sleep(1)  # the leader may be about to replace a task that has just ended
            return self._is_settled()

        wait_for("the containers are those of the wanted tasks", ignoring_errors(stays_settled), TIMEOUT)

    def _is_settled(self) -> bool:
        tasks = self.cluster.api("m1").get("/tasks")
        live = [task for task in tasks if task["Status"]["State"] not in _ENDED]
        if any({task["DesiredState"], task["Status"]["State"]} != {"running"} for task in live):
            return False
        containers = {task["Status"]["ContainerStatus"]["ContainerID"] for task in live}
        return containers == self.engine.running().keys()

    def _deploy(self) -> bool:
        return self._run("stack", "deploy", "--resolve-image=never", *self.deploy_flags, STACK)

    def _run(self, *arguments: str) -> bool:
        program = ("env", f"--chdir={self.folder}", f"PYTHONPATH={self.source}", "pyswarm")
        done = self.host.run(*program, *arguments, input=b"", check=False, timeout=2 * TIMEOUT)
        print((done.stdout + done.stderr).decode())  # pytest shows this after a failure
        return done.returncode == 0


def let_node_report() -> None:
    """Pause until a node has reported the files that its tasks have written, and the ports that they have opened."""
    time.sleep(_REPORT_SECONDS)
