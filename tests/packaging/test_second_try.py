"""`tests.run --second-tries` repeats failed tests once."""

import os
import subprocess
import sys
from pathlib import Path

PROJECT = Path(__file__).parents[2]

FAILS_ONCE = """
def test_fails_once(tmp_path_factory):
    marker = Path(__file__).with_suffix(".tried")
    tried = marker.exists()
    marker.touch()
    assert tried
"""


def run(tmp_path, source, *arguments, flags=("--second-tries",), **environment):
    file = tmp_path / "test_sample.py"
    file.write_text("from pathlib import Path\nimport pytest\n" + source)
    command = [sys.executable, "-m", "tests.run", file.name, *flags, *arguments]
    inherited = {key: value for key, value in os.environ.items() if key != "CI" and not key.startswith("PYTEST_")}
    environment |= {"PYTHONPATH": str(PROJECT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    return subprocess.run(command, cwd=tmp_path, env=inherited | environment, capture_output=True, text=True)


def test_run_succeeds_and_lists_tests_that_pass_at_the_second_try(tmp_path):
    done = run(tmp_path, FAILS_ONCE)
    assert done.returncode == 0, done.stdout
    assert done.stdout.splitlines()[-1].startswith("passed at the second try: ")
    assert "test_sample.py::test_fails_once" in done.stdout.splitlines()[-1]


def test_failed_tests_are_also_repeated_after_a_parallel_run(tmp_path):
    done = run(tmp_path, FAILS_ONCE, "-p", "xdist", "-n", "2")
    assert done.returncode == 0, done.stdout
    assert "passed at the second try: " in done.stdout


def test_run_fails_if_a_test_fails_twice(tmp_path):
    done = run(tmp_path, FAILS_ONCE + "\ndef test_always_fails():\n    assert False\n")
    assert done.returncode == 1
    assert [line.split(":")[0] for line in done.stdout.splitlines()[-2:]] == [
        "passed at the second try",
        "failed twice",
    ]


def test_failed_fixture_gets_a_second_try(tmp_path):
    fixture = FAILS_ONCE.replace("def test_fails_once(tmp_path_factory)", "@pytest.fixture\ndef once()")
    done = run(tmp_path, fixture + "\ndef test_uses_it(once):\n    pass\n")
    assert done.returncode == 0, done.stdout
    assert "passed at the second try: " in done.stdout


def test_no_second_try_after_more_than_three_failures(tmp_path):
    source = FAILS_ONCE.replace(
        "def test_fails_once(tmp_path_factory)", "@pytest.mark.parametrize('number', range(4))\ndef test_four(number)"
    ).replace('".tried"', 'f".{number}"')
    done = run(tmp_path, source)
    assert done.returncode == 1
    assert done.stdout.splitlines()[-1] == "4 tests failed. No second tries after more than 3 failures."


def test_there_is_no_second_try_by_default(tmp_path):
    done = run(tmp_path, FAILS_ONCE, flags=())
    assert done.returncode == 1
    assert "second try" not in done.stdout


def test_skipped_test_in_ci_fails_the_run_and_prevents_second_tries(tmp_path):
    skipped = "\ndef test_skipped():\n    pytest.skip('not here')\n"
    done = run(tmp_path, FAILS_ONCE + skipped, CI="1")
    assert done.returncode == 1
    assert "second try" not in done.stdout


def test_time_limit_does_not_end_the_run_during_the_report_of_a_failure(tmp_path):
    slow_report = "import time\n\ndef pytest_runtest_makereport(call):\n    time.sleep(1.5 if call.excinfo else 0)\n"
    (tmp_path / "conftest.py").write_text(slow_report)
    source = "\ndef test_fails():\n    assert False\n"
    done = run(tmp_path, source, "-p", "pytest_timeout", "-p", "tests.conftest", "--timeout", "1")
    assert done.returncode == 1, done.stdout
    assert "failed twice: test_sample.py::test_fails" in done.stdout
