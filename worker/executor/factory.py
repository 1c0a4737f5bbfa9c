"""Chooses the backend of a node's executor."""

from worker.executor.backend import Backend, BackendSettings


def open_backend(kind: str, settings: BackendSettings) -> Backend:
    """Return the backend for a value of `--executor`. Import the modules of only this backend."""
    if kind == "native":
        from worker.executor.native.backend import NativeBackend

        return NativeBackend(settings)
    from worker.executor.docker.backend import DockerBackend

    return DockerBackend(settings)


async def try_engine(url: str) -> None:
    """Let an engine start a container. Raises FailedPrecondition if it fails, and Unavailable if it cannot try."""
    from worker.executor.docker.backend import start_trial_container

    await start_trial_container(url)
