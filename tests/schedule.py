"""A pytest plugin that decides which worker of a parallel run gets which test file.

Tests on the lab's hosts mostly wait, and all other tests mostly compute. So half of the workers begin with the former,
and half with the latter. Otherwise the lab tests would run last, and all workers would wait at the same time.
In each half, the slowest files run first, so that no worker still runs one when the others have ended.
"""

import json
from collections import Counter
from collections.abc import Iterator
from itertools import chain
from pathlib import Path
from typing import Any

import pytest

from tests.progress import file_of

_SLOW_SECONDS = 20
_LAB = "tests/e2e/"
_DURATIONS = Path(__file__).with_name("durations.json")
"""The seconds that each file took, by tier."""


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--record-durations", action="store_true", help=f"update the files that ran in {_DURATIONS.name}")


def pytest_configure(config: pytest.Config) -> None:
    config.option.loadscopereorder = False  # keep the order of the collection
    if config.getoption("record_durations") and not config.getoption("tier"):
        raise pytest.UsageError("--record-durations needs --tier, because a file can have tests of several tiers")


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> Iterator[None]:
    """In a worker, sort the files by their durations."""
    yield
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


def _expected_seconds(config: pytest.Config, items: list[pytest.Item]) -> dict[str, float]:
    """Return each file's recorded duration. A file without one counts as slow, or as long as its largest timeout."""
    estimates: dict[str, float] = {}
    for item in items:
        file = file_of(item.nodeid)
        timeouts = [mark.args[0] for mark in item.iter_markers("timeout")]
        estimates[file] = max([estimates.get(file, _SLOW_SECONDS), *timeouts])
    recorded = json.loads(_DURATIONS.read_text())
    return estimates | recorded.get(config.getoption("tier", None), {})


def _record(config: pytest.Config, seconds: Counter[str]) -> None:
    """Store the durations of the files that ran, and forget deleted files."""
    recorded = json.loads(_DURATIONS.read_text())
    tier = config.getoption("tier")
    files = {**recorded.get(tier, {}), **seconds}
    recorded[tier] = {file: round(total, 1) for file, total in files.items() if (config.rootpath / file).exists()}
    _DURATIONS.write_text(json.dumps(recorded, indent=1, sort_keys=True) + "\n")


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    """List the slow files, and record the durations if asked to."""
    if hasattr(config, "workerinput"):
        return
    seconds: Counter[str] = Counter()
    for report in chain.from_iterable(terminalreporter.stats.values()):
        if isinstance(report, pytest.TestReport):
            seconds[file_of(report.nodeid)] += report.duration
    for file, total in seconds.most_common():
        if total >= _SLOW_SECONDS:
            terminalreporter.write_line(f"took {total:4.0f} s: {file}")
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
