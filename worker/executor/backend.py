"""All that differs between the kinds of executor. The rest of a node uses a backend only through these protocols."""

from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from core.model import GenericResource, NodeDescription
from worker.executor.containers import Containers
from worker.executor.execs import Execs
from worker.images.local import LocalImages
from worker.images.synced_layers import LayerStore
from worker.network.engine import Bridges
from worker.volumes.engine import Pauses, VolumeEngine


@dataclass(frozen=True, slots=True)
class BackendSettings:
    cluster_id: str
    node_id: str
    url: str
    """Where Docker's HTTP calls about containers are answered: by the Docker Engine, or else by the backend."""
    folder: Path
    """For a backend's own containers, images and volumes. It may not exist yet, and stays when the node leaves."""
    pause_records: Path
    """For a file for each container that is paused for a backup. It may not exist yet."""
    pull_records: Path
    build_records: Path
    """Both tell an engine's images and cache apart from the user's own. They may not exist yet."""
    generic_resources: tuple[GenericResource, ...] = ()
    """Resources that the user has declared for this node."""
    cgroup_parent: str = "/pyswarm"
    """The cgroup below which a backend without an engine puts its containers."""
    timeout_factor: int = 1
    """Multiplies the time in which an engine must describe itself."""


class Backend(Protocol):
    """Create it on the event loop, from `BackendSettings`. Its creation must neither block nor fail."""

    @property
    def containers(self) -> Containers: ...

    @property
    def execs(self) -> Execs: ...

    @property
    def images(self) -> LocalImages: ...

    @property
    def layers(self) -> LayerStore: ...

    @property
    def volumes(self) -> VolumeEngine: ...

    @property
    def pauses(self) -> Pauses: ...

    @property
    def bridges(self) -> Bridges: ...

    async def describe(self) -> NodeDescription:
        """Return the node's host name, platform, resources, plugins, and the fields `engine_...`.

        `host_routes` are further subnets that the cluster must avoid. Raises TaskError or TemporaryError if no task can
        run; the message becomes `engine_error`.
        """
        ...

    async def ping(self) -> None:
        """Wait for any response of the engine, without a timeout. Raises TemporaryError if it does not run."""
        ...

    async def leave(self) -> None:
        """Undo the backend's changes of the host, after its containers and bridges were removed. Keep the volumes.

        `Containers.follow` does not run any more, and may never have run.
        """
        ...

    async def close(self) -> None:
        """Close all parts. The containers keep running."""
        ...
