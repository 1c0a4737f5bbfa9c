"""Turns a task's log driver into options for conmon and limits for the files. The defaults are Docker's."""

from typing import NamedTuple

from core.errors import InvalidArgument
from core.model import LogDriver, Task
from core.settings.log_limit import UNROTATED_DRIVER, with_limit
from core.units import parse_size
from worker.executor.native.folder import TaskFolder
from worker.task_errors import TaskError

NO_LOGS = "none"


class Limits(NamedTuple):
    size: int
    """The bytes at which a new file begins; 0 for never."""
    files: int


_UNLIMITED = Limits(0, 1)
_ROTATED = Limits(20 << 20, 5)


def driver_of(task: Task) -> LogDriver:
    given = task.spec.log_driver or task.log_driver or LogDriver()
    return with_limit(LogDriver(given.name or UNROTATED_DRIVER, given.options), task.log_limit)


def limits_of(driver: LogDriver) -> Limits:
    """Raises TaskError for an invalid option."""
    size, files = _UNLIMITED if driver.name in (UNROTATED_DRIVER, NO_LOGS) else _ROTATED
    if (text := driver.options.get("max-size")) is not None:
        try:
            size = parse_size(text)
        except InvalidArgument, OverflowError:
            size = 0
        if size <= 0:
            raise TaskError(f"invalid log option max-size={text}: give a size such as 10m")
    if (text := driver.options.get("max-file")) is not None:
        files = int(text) if text.isascii() and text.isdigit() and len(text) < 10 else 0
        if files <= 0:
            raise TaskError(f"invalid log option max-file={text}: give a number from 1")
    return Limits(size, files)


def monitor_options(task: Task, folder: TaskFolder) -> list[str]:
    """Return conmon's options for the task's log. Raises TaskError for an invalid option.

    As with Docker, the output for journald also goes to files, from which `service logs` reads it.
    """
    driver = driver_of(task)
    limits_of(driver)
    if driver.name == NO_LOGS:
        return ["--log-path=none"]
    if ":" in str(folder.log):
        raise TaskError(f"conmon cannot write to {folder.log}: give the daemon a --state-dir without a colon")
    options = [f"--log-path=k8s-file:{folder.log}"]
    if driver.name == "journald":
        options.append("--log-path=journald")
        if tag := driver.options.get("tag"):
            options.append(f"--log-tag={tag}")
    return options
