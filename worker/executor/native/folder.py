"""The files of one container. They are all that a new daemon needs to continue with it."""

from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True, slots=True)
class TaskFolder:
    """`path` is named after the task. It is also the container's OCI bundle."""

    path: Path

    @property
    def record(self) -> Path:
        return self.path / "container.json"

    @property
    def state(self) -> Path:
        return self.path / "state.json"

    @property
    def health(self) -> Path:
        return self.path / "health.json"

    @property
    def config(self) -> Path:
        """The OCI configuration. It exists from the container's start."""
        return self.path / "config.json"

    @property
    def rootfs(self) -> Path:
        """The container's root. It is mounted only while the container starts and runs."""
        return self.path / "rootfs"

    @property
    def image_root(self) -> Path:
        """The container's image is mounted here for a moment, to open one of its folders."""
        return self.path / "image" / "root"

    @property
    def shm(self) -> Path:
        """The container's /dev/shm, if sidecars can use it. It is mounted as long as `rootfs`."""
        return self.path / "shm"

    @property
    def log(self) -> Path:
        return self.path / "log"

    @property
    def attach(self) -> Path:
        """conmon's socket for the container's input and output."""
        return self.path / "attach"

    @property
    def control(self) -> Path:
        """conmon's FIFO for the commands that resize the terminal and reopen the log."""
        return self.path / "ctl"
