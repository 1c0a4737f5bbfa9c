"""Run pytest with the project's plugins.

Usage: python -m tests.run [--second-tries] [pytest arguments]
       python -m tests.run --suite=NAME [--continue] [pytest arguments]

With --second-tries, and in a suite, each failed test runs once more, alone, and the run succeeds if all pass then.
These tests are listed at the end, because each is a fault to trace. A suite keeps the result of each file, and
--continue leaves out the files that have passed. Its exit code is 75 if it is invalid because the machine was starved.
"""

import argparse
import os
import subprocess
import sys
import time
from typing import Any

import pytest

from tests.results import Outcome, Results, summary
from tests.starvation import Starvation
from tests.suites import SEARCHES, SUITES, workers_of

MAX_SECOND_TRIES = 3
MAX_AFTER_STARVATION = 12
"""The maximum number of second tries if the machine was starved, which fails the tests of all workers."""
_SHOWN_LINES = 20
_EXIT_CODES = {Outcome.PASSED: 0, Outcome.FAILED: 1, Outcome.INVALID: os.EX_TEMPFAIL}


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
    parser = argparse.ArgumentParser(prog="scripts/test", add_help=False, allow_abbrev=False)
    parser.add_argument("--second-tries", action="store_true")
    parser.add_argument("--suite", choices=SUITES)
    parser.add_argument("--continue", dest="continues", action="store_true")
    parser.add_argument("--shard")
    options, arguments = parser.parse_known_args(arguments)
    if options.shard:
        arguments.append(f"--shard={options.shard}")
    if options.suite:
        if any("::" in argument for argument in arguments):
            parser.error("a suite keeps the results of whole files: name files, or leave out --suite")
        return _run_suite(options.suite, options.shard, options.continues, arguments)
    if options.continues:
        parser.error("--continue needs --suite, --release or --all")
    if options.second_tries:
        return _run_with_second_tries(arguments)
    return _run(arguments, Failures())


def _run(arguments: list[str], *plugins: object) -> int:
    return int(pytest.main(["-p", "tests.strict", "-p", "tests.schedule", *arguments], list(plugins)))


def _run_with_second_tries(arguments: list[str]) -> int:
    failures, starvation = Failures(), Starvation()
    starvation.watch()
    exit_code = _run(arguments, failures)
    if exit_code != pytest.ExitCode.TESTS_FAILED or failures.is_final or not failures.tests:
        return exit_code
    counted = [report for report in failures.tests.values() if not starvation.during(report.start, report.stop)]
    limit = MAX_AFTER_STARVATION if len(counted) <= MAX_SECOND_TRIES else MAX_SECOND_TRIES
    passed = {test: _passes_alone(test) for test in _within(limit, list(failures.tests))}
    for test, has_passed in passed.items():
        print(f"{Outcome.SECOND_TRY if has_passed else 'failed twice'}: {test}")
    return 0 if passed and all(passed.values()) else exit_code


def _run_suite(suite: str, shard: str | None, continues: bool, arguments: list[str]) -> int:
    failures, starvation = Failures(), Starvation()
    starvation.watch()
    # Shards can share a file, so each has results of its own.
    results = Results(f"{suite}-{shard.replace('/', '-of-')}" if shard else suite, starvation)
    earlier = {file: result for file, result in results.files.items() if continues and result.has_passed}
    if suite == SEARCHES:
        os.environ["PYSWARM_TEST_RANDOM"] = "1"
    workers = workers_of(suite, len(os.sched_getaffinity(0)))
    own = [f"--suite={suite}", f"-n{workers}", "--dist=loadfile", *(f"--ignore={file}" for file in earlier)]
    exit_code = _run([*own, *arguments], failures, results)
    is_complete = exit_code in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED)
    if not is_complete and not (earlier and exit_code == pytest.ExitCode.NO_TESTS_COLLECTED):
        return exit_code
    for test in _within(MAX_SECOND_TRIES, [test for test in failures.tests if not results.is_invalid(test)]):
        start = time.time()
        results.add_second_try(test, _passes_alone(test), start)
    results.store()  # the kernel reports a stall late
    files = earlier | results.of_this_run()
    outcomes = {result.outcome for result in files.values()}
    if failures.is_final or Outcome.FAILED in outcomes or not results.have_all_ended():
        outcome = Outcome.FAILED
    elif Outcome.INVALID in outcomes:
        outcome = Outcome.INVALID
    else:
        outcome = Outcome.PASSED
    print(*summary(files), f"suite {suite}: {outcome}; see {results.path}", sep="\n")
    return _EXIT_CODES[outcome]


def _within(limit: int, failed: list[str]) -> list[str]:
    """Return the failed tests that get a second try."""
    if len(failed) <= limit:
        return failed
    print(f"{len(failed)} tests failed. No second tries after more than {limit} failures.")
    return []


def _passes_alone(test: str) -> bool:
    print(f"\nsecond try, alone: {test}", flush=True)
    return subprocess.run([sys.executable, "-m", "pytest", "-p", "tests.strict", test]).returncode == 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
