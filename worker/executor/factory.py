"""Chooses the backend of a node's executor."""

from core.late_imports import import_late
from worker.executor.backend import Backend, BackendSettings
lazy from worker.executor.docker.backend import DockerBackend, start_trial_container
lazy from worker.executor.native.backend import NativeBackend


async def load_backend(kind: str) -> None:
    """Import the modules of only this backend, so that `open_backend` does not block. Raises Unavailable."""
    await import_late(f"worker.executor.{kind}.backend")


def open_backend(kind: str, settings: BackendSettings) -> Backend:
    """Return the backend for a value of `--executor`."""
    if kind == "native":
        return NativeBackend(settings)
    return DockerBackend(settings)


async def try_engine(url: str) -> None:
    """Let an engine start a container. Raises FailedPrecondition if it fails, and Unavailable if it cannot try."""
    await start_trial_container(url)
