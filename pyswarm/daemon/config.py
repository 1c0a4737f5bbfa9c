"""The daemon's settings."""

from dataclasses import dataclass
from pathlib import Path

from pyswarm.common.socket_path import DEFAULT_SOCKET
lazy from core.model import GenericResource

USERSPACE_WIREGUARD = "PYSWARM_USERSPACE_WIREGUARD"
"""The environment variable for `userspace_wireguard`. A daemon that `init` or `join` starts gets no flags."""
EXECUTOR = "PYSWARM_EXECUTOR"
CGROUP_PARENT = "PYSWARM_CGROUP_PARENT"
TIMEOUT_FACTOR = "PYSWARM_TIMEOUT_FACTOR"
EXECUTORS = ("docker", "native")
DEFAULT_CGROUP_PARENT = "/pyswarm"
BUILD_TIMES, BUILD_PIECES = "times", "pieces"
"""Within the folder of builds: the folder with a file for each build, and that with the files of their contexts."""
NATIVE_SOCKET = "native.sock"


@dataclass(frozen=True)
class DaemonConfig:
    state_dir: Path
    socket: Path
    engine: str
    """The URL of the local Docker Engine."""
    listen_addr: str
    """The address on which a manager listens. If it is empty, the address given to `init` or `join` is used."""
    metrics_addr: str
    """The address (host:port) of the Prometheus endpoint. If it is empty, there is no endpoint."""
    log_format: str
    log_level: str
    generic_resources: tuple[GenericResource, ...] = ()
    """Resources that tasks can reserve, in addition to those that the Docker Engine reports."""
    timeout_factor: int = 1
    """Multiplies the timeouts for other nodes and for the relay. Slow networks and hosts need a higher factor."""
    socket_group: str = ""
    """The group whose members may use the socket. If it is empty, only root may."""
    userspace_wireguard: bool = False
    """Whether the program wireguard-go encrypts networks even if the kernel could."""
    executor: str = "docker"
    """What runs the tasks: one of `EXECUTORS`."""
    cgroup_parent: str = DEFAULT_CGROUP_PARENT
    """The cgroup that contains the cgroups of the native executor's containers."""
    memory_eviction: bool = True
    """Whether the node ends a build step or a task when it runs out of memory."""

    @property
    def native_socket(self) -> Path | None:
        """The private socket that takes the place of the Docker Engine's; None unless the executor is native."""
        return self.state_dir.absolute() / NATIVE_SOCKET if self.executor == "native" else None

    @property
    def executor_url(self) -> str:
        """The URL that answers Docker's calls about this node's containers."""
        return self.engine if self.native_socket is None else f"unix://{self.native_socket}"

    @property
    def discovery_socket(self) -> Path:
        """The socket for read-only discovery. Two daemons whose sockets share a folder get different names."""
        is_default = self.socket.name == Path(DEFAULT_SOCKET).name
        return self.socket.with_name("discovery.sock" if is_default else f"{self.socket.name}.discovery")
