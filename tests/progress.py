"""Records the progress of a long run, so that the run can continue after an interruption.

`python -m tests.progress` prints the revision of the code. A record is valid only for this revision.
"""

import subprocess
import zlib
from collections import Counter
from pathlib import Path

import pytest

_ENDED, _FAILED = "ended", "failed"


class Progress:
    """A pytest plugin for a parallel run. It records each file whose tests have all run, and each test that failed.

    The tests of a file may depend on each other, so an interrupted file runs again from its first test.
    """

    def __init__(self, record: Path) -> None:
        self._record = record
        lines = [line.partition(" ") for line in record.read_text().splitlines()] if record.exists() else []
        self.ended_before = [name for kind, _, name in lines if kind == _ENDED]
        self.failed_before = sorted({name for kind, _, name in lines if kind == _FAILED})
        """Includes skipped tests."""
        self._left: Counter[str] = Counter()

    @pytest.hookimpl(optionalhook=True)
    def pytest_xdist_node_collection_finished(self, ids: list[str]) -> None:
        self._left = self._left or Counter(map(file_of, ids))  # each worker collects the same tests

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if not report.passed:
            self._add(_FAILED, report.nodeid)
        if report.when == "teardown":
            file = file_of(report.nodeid)
            self._left[file] -= 1
            if self._left[file] == 0:
                self._add(_ENDED, file)

    def _add(self, kind: str, name: str) -> None:
        with self._record.open("a") as record:
            record.write(f"{kind} {name}\n")


def file_of(test_id: str) -> str:
    return test_id.partition("::")[0]


def revision() -> str:
    """Return the commit and a checksum of uncommitted changes."""
    commit, changes = (
        subprocess.run(["git", *asked], capture_output=True, check=False).stdout
        for asked in (["rev-parse", "--short", "HEAD"], ["diff", "HEAD"])
    )
    return commit.decode().strip() + (f"-{zlib.crc32(changes):08x}" if changes else "")


if __name__ == "__main__":
    print(revision())
