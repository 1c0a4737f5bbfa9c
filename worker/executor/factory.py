"""Chooses the backend of a node's executor."""

from core.errors import InvalidArgument
from worker.executor.backend import Backend, BackendSettings


def open_backend(kind: str, settings: BackendSettings) -> Backend:
    """Return the backend for a value of `--executor`. Import only the modules of this backend."""
    if kind != "docker":
        raise InvalidArgument(f"this version has no executor {kind}: use `--executor docker`")
    from worker.executor.docker.backend import DockerBackend

    return DockerBackend(settings)


def backend_module(kind: str) -> str:
    """Return the name of the module that `open_backend` imports."""
    return f"worker.executor.{kind}.backend"
