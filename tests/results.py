"""Keeps the result of each file of a suite, so that a later run can repeat only the files that have not passed."""

import json
import subprocess
import time
import zlib
from collections import Counter
from dataclasses import asdict, dataclass, field
from enum import StrEnum
from pathlib import Path

import pytest

from tests.starvation import Starvation

FOLDER = Path("build/test-results")


class Outcome(StrEnum):
    PASSED = "passed"
    SECOND_TRY = "passed at the second try"
    INVALID = "invalid"
    FAILED = "failed"


@dataclass
class Result:
    outcome: str
    revision: str
    seconds: int
    failed_tests: list[str]
    """The tests that failed or were skipped at their first try."""
    starvation: list[str]

    @property
    def has_passed(self) -> bool:
        return self.outcome in (Outcome.PASSED, Outcome.SECOND_TRY)


@dataclass
class _FileRun:
    tests_left: int
    start: float = 0
    stop: float = 0
    failed_tests: set[str] = field(default_factory=set)
    passed_again: set[str] = field(default_factory=set)
    starved_again: list[str] = field(default_factory=list)
    """The evidence of starvation during second tries."""


class Results:
    """A pytest plugin for a parallel run of a suite. `files` has the results of this and of earlier runs."""

    def __init__(self, name: str, starvation: Starvation) -> None:
        self.path = FOLDER / f"{name}.json"
        self._reports = FOLDER / name
        self._starvation = starvation
        self._revision = revision()
        self._runs: dict[str, _FileRun] = {}
        stored = json.loads(self.path.read_text()) if self.path.exists() else {}
        self.files = {file: Result(**result) for file, result in stored.items() if Path(file).exists()}

    @pytest.hookimpl(optionalhook=True)
    def pytest_xdist_node_collection_finished(self, ids: list[str]) -> None:
        """Forget the earlier results of the files that will run."""
        if self._runs:  # each worker collects the same tests
            return
        for file, count in Counter(map(file_of, ids)).items():
            self._runs[file] = _FileRun(count)
            self.files.pop(file, None)
            self._report_path(file).unlink(missing_ok=True)
        self.store()

    def pytest_runtest_logstart(self, nodeid: str) -> None:
        run = self._runs[file_of(nodeid)]
        run.start = run.start or time.time()

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        run = self._runs[file_of(report.nodeid)]
        run.stop = time.time()
        if not report.passed:
            run.failed_tests.add(report.nodeid)
            self._keep(report)
        if report.when not in ("setup", "call"):  # the teardown, or the crash of a worker
            run.tests_left -= 1
            if run.tests_left == 0:
                self.store()

    def is_invalid(self, test_id: str) -> bool:
        return self._result(self._runs[file_of(test_id)]).outcome == Outcome.INVALID

    def add_second_try(self, test_id: str, has_passed: bool, start: float) -> None:
        run = self._runs[file_of(test_id)]
        run.starved_again += self._starvation.during(start, time.time())
        if has_passed:
            run.passed_again.add(test_id)
        self.store()

    def of_this_run(self) -> dict[str, Result]:
        """Return the results of the files whose tests have all run."""
        return {file: self._result(run) for file, run in self._runs.items() if run.tests_left <= 0}

    def have_all_ended(self) -> bool:
        """Return whether no file is left, as one would be after --exitfirst."""
        return self.of_this_run().keys() == self._runs.keys()

    def store(self) -> None:
        self.files |= self.of_this_run()
        stored = {file: asdict(result) for file, result in sorted(self.files.items())}
        FOLDER.mkdir(parents=True, exist_ok=True)
        unfinished = self.path.with_suffix(".new")
        unfinished.write_text(json.dumps(stored, indent=1) + "\n")
        unfinished.replace(self.path)

    def _result(self, run: _FileRun) -> Result:
        starvation = self._starvation.during(run.start, run.stop) + run.starved_again
        if starvation:
            outcome = Outcome.INVALID
        elif run.failed_tests - run.passed_again:
            outcome = Outcome.FAILED
        elif run.failed_tests:
            outcome = Outcome.SECOND_TRY
        else:
            outcome = Outcome.PASSED
        return Result(outcome, self._revision, round(run.stop - run.start), sorted(run.failed_tests), starvation)

    def _keep(self, report: pytest.TestReport) -> None:
        """Store the report of a failure, which must be traced even if the second try passes."""
        path = self._report_path(file_of(report.nodeid))
        path.parent.mkdir(parents=True, exist_ok=True)
        sections = [f"-- {title}\n{text}" for title, text in report.sections]
        with path.open("a") as file:
            print(f"== {report.nodeid}", report.longreprtext, *sections, sep="\n", file=file)

    def _report_path(self, file: str) -> Path:
        return self._reports / Path(file.removeprefix("tests/")).with_suffix(".txt")


def summary(files: dict[str, Result]) -> list[str]:
    """Return lines about the files that did not simply pass, and a count of all results by revision."""
    lines = []
    for file, result in sorted(files.items()):
        if result.outcome != Outcome.PASSED:
            lines.append(f"{result.outcome}: {file}")
            lines += [f"    {test}" for test in result.failed_tests]
    evidence = sorted({line for result in files.values() for line in result.starvation})
    lines += [f"the machine was starved at {line}" for line in evidence]
    counts = Counter((result.revision, result.outcome) for result in files.values())
    return lines + [f"files on {commit}, {outcome}: {count}" for (commit, outcome), count in sorted(counts.items())]


def file_of(test_id: str) -> str:
    return test_id.partition("::")[0]


def revision() -> str:
    """Return the commit and a checksum of uncommitted changes."""
    commit, changes = (
        subprocess.run(["git", *asked], capture_output=True, check=False).stdout
        for asked in (["rev-parse", "--short", "HEAD"], ["diff", "HEAD"])
    )
    return commit.decode().strip() + (f"-{zlib.crc32(changes):08x}" if changes else "")
