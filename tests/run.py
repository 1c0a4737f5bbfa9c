"""Run pytest with the project's plugins.

Usage: python -m tests.run [--second-tries] [--progress=FILE] [pytest arguments]

With --second-tries, each failed test runs once more, alone, and the run succeeds if all pass then. These tests are
listed at the end, because each failure needs an explanation. After more than MAX_SECOND_TRIES failures there are no
second tries. Failures do not count if the kernel reported a stall of the machine during the test: on a virtual machine,
a stall can last for minutes, and then the tests of all workers fail.
With --progress, a parallel run continues an interrupted run that wrote FILE. It fails if a test failed in that run."""

import argparse
import os
import re
import subprocess
import sys
import threading
import time
from contextlib import suppress
from pathlib import Path
from typing import Any, BinaryIO

import pytest

from tests.progress import Progress

MAX_SECOND_TRIES = 3
MAX_AFTER_STALLS = 12
"""The maximum number of second tries if the machine has stalled."""
KERNEL_LOG = Path("/dev/kmsg")
_LONGEST_MESSAGE = 8192
_SHOWN_LINES = 20
_STALL = re.compile(rb"soft lockup|workqueue lockup|detected (expedited )?stall")
_REPORTED_AFTER = 150.0
"""The kernel reports a stall at most this time (s) after its beginning."""


class Stalls:
    """Reads the kernel's log, and records the times at which the kernel reports a stall."""

    def __init__(self) -> None:
        self.times: list[float] = []

    def follow(self, log: BinaryIO) -> None:
        """Read messages until the end of `log`. The kernel's log has no end."""
        while True:
            try:
                message = log.read(_LONGEST_MESSAGE)
            except BrokenPipeError:  # the kernel has overwritten messages that were not read yet
                continue
            if not message:
                return
            if _STALL.search(message):
                self.times.append(time.time())

    def overlap(self, report: pytest.TestReport) -> bool:
        """Return whether the kernel stalled during the test."""
        return any(report.start <= at <= report.stop + _REPORTED_AFTER for at in self.times)


class Failures:
    """A pytest plugin that collects the failed tests."""

    def __init__(self) -> None:
        self.tests: dict[str, pytest.TestReport] = {}
        """Maps the pytest IDs of the failed tests, in the order of their failures, to their first failed reports."""
        self.is_final = False
        """Whether the run fails even if all failed tests pass at their second try."""

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed:
            self.tests.setdefault(report.nodeid, report)
            # pytest reports failures at its end, which can be an hour later.
            errors = [line for line in report.longreprtext.splitlines() if line.startswith("E ")]
            print(f"\n{report.nodeid} has failed", *errors[:_SHOWN_LINES], sep="\n", flush=True)

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        self.is_final |= report.failed

    @pytest.hookimpl(trylast=True)
    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        strict: Any = session.config.pluginmanager.get_plugin("strict")
        self.is_final |= strict is not None and bool(strict.not_run)


def main(arguments: list[str]) -> int:
    """Run pytest with `arguments`, and return the exit code after the second tries."""
    parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
    parser.add_argument("--second-tries", action="store_true")
    parser.add_argument("--progress", type=Path)
    options, arguments = parser.parse_known_args(arguments)
    if options.progress is None:
        return _run(arguments, options)
    progress = Progress(options.progress)
    if progress.ended_before:
        print(f"files that ended before the interruption: {len(progress.ended_before)}", flush=True)
    exit_code = _run([*arguments, *(f"--ignore={file}" for file in progress.ended_before)], options, progress)
    if exit_code == pytest.ExitCode.NO_TESTS_COLLECTED and progress.ended_before:
        exit_code = 0
    for test in progress.failed_before:
        print(f"failed before the interruption: {test}")
    return exit_code or int(bool(progress.failed_before))


def _run(arguments: list[str], options: argparse.Namespace, *plugins: object) -> int:
    failures, stalls = Failures(), Stalls()
    with suppress(OSError):  # only root may read the kernel's log
        log = KERNEL_LOG.open("rb", buffering=0)
        log.seek(0, os.SEEK_END)
        threading.Thread(target=stalls.follow, args=(log,), daemon=True).start()
    exit_code = int(pytest.main(["-p", "tests.strict", "-p", "tests.schedule", *arguments], [failures, *plugins]))
    if not options.second_tries:
        return exit_code
    if exit_code != pytest.ExitCode.TESTS_FAILED or failures.is_final or not failures.tests:
        return exit_code
    counted = sum(not stalls.overlap(report) for report in failures.tests.values())
    limit = MAX_AFTER_STALLS if counted <= MAX_SECOND_TRIES else MAX_SECOND_TRIES
    if len(failures.tests) > limit:
        print(f"{len(failures.tests)} tests failed. No second tries after more than {limit} failures.")
        return exit_code
    failed_twice = [test for test in failures.tests if not _passes_alone(test)]
    for test in failures.tests:
        print(f"{'failed twice' if test in failed_twice else 'passed at the second try'}: {test}")
    return exit_code if failed_twice else 0


def _passes_alone(test: str) -> bool:
    print(f"\nsecond try, alone: {test}", flush=True)
    return subprocess.run([sys.executable, "-m", "pytest", "-p", "tests.strict", test]).returncode == 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
