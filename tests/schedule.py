"""A pytest plugin that decides which machine, and which worker of a parallel run, gets which test file.

Tests on the lab's hosts mostly wait, and all other tests mostly compute. So half of the workers begin with the former,
and half with the latter. Otherwise the lab tests would run last, and all workers would wait at the same time.
In each half, the slowest files run first, so that no worker still runs one when the others have ended.
"""

import json
import re
import zlib
from argparse import ArgumentTypeError
from collections import Counter
from collections.abc import Iterator
from itertools import chain
from pathlib import Path
from typing import Any

import pytest

from tests.results import file_of

_SLOW_SECONDS = 20
_LONGEST_UNDIVIDED = 900
"""The shards share the tests of a file that takes longer (s), so that no file keeps a shard over half an hour."""
_LAB = "tests/e2e/"
_DURATIONS = Path(__file__).with_name("durations.json")
"""The seconds that each file took, by tier or suite."""


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--record-durations", action="store_true", help=f"update the files that ran in {_DURATIONS.name}")
    parser.addoption("--shard", type=_read_shard, metavar="I/N", help="run the I-th of N parts of equal duration")


def _read_shard(text: str) -> tuple[int, int]:
    found = re.fullmatch(r"(\d{1,3})/(\d{1,3})", text)
    if not found or not 1 <= int(found[1]) <= int(found[2]):
        raise ArgumentTypeError("write it like 1/2 or 2/2")
    return int(found[1]), int(found[2])


def pytest_configure(config: pytest.Config) -> None:
    config.option.loadscopereorder = False  # keep the order of the collection
    if config.getoption("record_durations") and not _selection(config):
        raise pytest.UsageError("--record-durations needs --tier or --suite, because a file can have tests of several")
    if config.getoption("record_durations") and config.getoption("shard"):
        raise pytest.UsageError("--record-durations does not work with --shard, which runs only parts of long files")


def _selection(config: pytest.Config) -> str | None:
    """Return the name of the suite or tier that runs."""
    return config.getoption("suite", None) or config.getoption("tier", None)


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> Iterator[None]:
    """Keep the tests of the shard. In a worker, sort them by their durations."""
    yield
    if shard := config.getoption("shard"):
        items[:] = _of_shard(items, _recorded(config), *shard)
    if not hasattr(config, "workerinput"):
        return
    seconds = _expected_seconds(config, items)
    # The users of the shared cluster count as one file, because a file with hosts of its own removes that cluster.
    sharing = {file_of(item.nodeid) for item in items if "shared" in getattr(item, "fixturenames", ())}
    sharing_seconds = sum(seconds[file] for file in sorted(sharing))

    def place(item: pytest.Item) -> tuple[float, bool, float, str]:
        file = file_of(item.nodeid)
        group_seconds = sharing_seconds if file in sharing else seconds[file]
        return -group_seconds, file not in sharing, -seconds[file], file

    items.sort(key=place)


def _of_shard(items: list[pytest.Item], seconds: dict[str, float], number: int, count: int) -> list[pytest.Item]:
    """Return a shard's tests. A test's shard does not depend on other files in `items`, which --continue leaves out."""
    divided = {file for file in seconds if seconds[file] > _LONGEST_UNDIVIDED}
    totals = [0.0] * count
    shards = {file: zlib.crc32(file.encode()) % count for file in (file_of(item.nodeid) for item in items)}
    for file in sorted(seconds.keys() - divided, key=lambda file: (-seconds[file], file)):
        shards[file] = totals.index(min(totals))
        totals[shards[file]] += seconds[file]
    selected = []
    for item in items:
        file = file_of(item.nodeid)
        if shards[file] == number - 1:
            selected.append(item)
        if file in divided:
            shards[file] = (shards[file] + 1) % count
    return selected


def pytest_sessionfinish(session: pytest.Session) -> None:
    """Let an empty shard pass, since a suite can have fewer files than shards."""
    if session.config.getoption("shard") and session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
        session.exitstatus = pytest.ExitCode.OK


def _recorded(config: pytest.Config) -> dict[str, float]:
    return json.loads(_DURATIONS.read_text()).get(_selection(config), {})


def _expected_seconds(config: pytest.Config, items: list[pytest.Item]) -> dict[str, float]:
    """Return each file's recorded duration. A file without one counts as slow, or as long as its largest timeout."""
    estimates: dict[str, float] = {}
    for item in items:
        file = file_of(item.nodeid)
        timeouts = [mark.args[0] for mark in item.iter_markers("timeout")]
        estimates[file] = max([estimates.get(file, _SLOW_SECONDS), *timeouts])
    return estimates | _recorded(config)


def _record(config: pytest.Config, seconds: Counter[str]) -> None:
    """Store the durations of the files that ran, and forget deleted files."""
    key = _selection(config)
    recorded = json.loads(_DURATIONS.read_text())
    files = {**recorded.get(key, {}), **seconds}
    existing = {file: total for file, total in files.items() if (config.rootpath / file).exists()}
    recorded[key] = {file: round(total, 1) for file, total in existing.items()}
    _DURATIONS.write_text(json.dumps(recorded, indent=1, sort_keys=True) + "\n")


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    """List the slow files, and record the durations if asked to."""
    if hasattr(config, "workerinput"):
        return
    seconds: Counter[str] = Counter()
    setup: Counter[str] = Counter()
    for report in chain.from_iterable(terminalreporter.stats.values()):
        if isinstance(report, pytest.TestReport):
            seconds[file_of(report.nodeid)] += report.duration
            setup[file_of(report.nodeid)] += 0 if report.when == "call" else report.duration
    for file, total in seconds.most_common():
        if total >= _SLOW_SECONDS:
            terminalreporter.write_line(f"took {total:4.0f} s: {file} (setup {setup[file]:.0f} s)")
    if config.getoption("record_durations"):
        _record(config, seconds)


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config: pytest.Config, log: Any) -> Any:
    if config.getvalue("dist") != "loadfile":
        return None
    from xdist.scheduler import LoadFileScheduling

    class Schedule(LoadFileScheduling):
        def _assign_work_unit(self, node: Any) -> None:
            begins_with_lab = self.nodes.index(node) % 2 == 0
            first = min(self.workqueue, key=lambda file: file.startswith(_LAB) != begins_with_lab)
            self.workqueue.move_to_end(first, last=False)
            super()._assign_work_unit(node)

    return Schedule(config, log)
