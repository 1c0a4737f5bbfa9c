"""A pytest plugin that decides which worker of a parallel run gets which test file.

Tests on the lab's hosts mostly wait, and all other tests mostly compute. So half of the workers begin with the former,
and half with the latter. Otherwise the lab tests would run last, and all workers would wait at the same time.
"""

from collections import Counter
from collections.abc import Iterator
from itertools import chain
from typing import Any

import pytest

_SLOW_SECONDS = 20
_LAB = ("tests/lab/", "tests/acceptance/")
_SHARED = "all other files that use the shared cluster"
FIRST = (
    "tests/acceptance/power/test_random_cuts.py",
    "tests/acceptance/ship/test_first_screen.py",
    "tests/acceptance/migration/test_06_ports.py",
    "tests/acceptance/native/test_06_emulated_debian.py",
    "tests/lab/test_examples.py",
    "tests/lab/test_recovery.py",
    # These files share a cluster, and the first one creates it. They follow one another, because a file with hosts of
    # its own removes the shared cluster.
    "tests/lab/test_form.py",
    "tests/lab/test_rolling.py",
    "tests/lab/test_faults.py",
    "tests/lab/test_service.py",
    "tests/lab/test_security.py",
    "tests/lab/test_watching.py",
    "tests/lab/test_secrets.py",
    "tests/lab/test_nodes.py",
    "tests/lab/test_restarts.py",
    "tests/lab/test_exec.py",
    "tests/lab/test_service_flags.py",
    "tests/lab/test_jobs.py",
    _SHARED,
    # These files need hosts of their own.
    "tests/acceptance/migration/test_07_databases.py",
    "tests/acceptance/routes/test_19_canary.py",
    "tests/lab/test_log_cuts.py",
    "tests/lab/test_log_kills.py",
    "tests/lab/test_networks.py",
    "tests/lab/test_attachable_networks.py",
    "tests/lab/test_names.py",
    "tests/lab/test_tutorial.py",
    "tests/lab/test_log_disks.py",
    "tests/lab/test_demo.py",
    "tests/lab/test_versions.py",
    "tests/lab/test_bad_input.py",
    "tests/lab/test_clocks.py",
    "tests/lab/test_settings.py",
    "tests/lab/test_host_problems.py",
    "tests/lab/test_port_53.py",
    "tests/sim/raft/test_fuzz.py",
    "tests/packaging/test_machines.py",
    "tests/dashboard/test_pages.py",
    "tests/api/test_mixed_versions.py",
    "tests/sim/manager/test_cluster_sim.py",
    "tests/sim/manager/test_many_nodes.py",
    "tests/unit/cli/test_start_up.py",
    "tests/api/test_engine_removals.py",
    "tests/api/test_pyswarm_cli.py",
    "tests/api/test_fuzz.py",
)
"""The files that run first, in this order.

They include the slowest files, so that no worker still runs a slow file when the other workers have ended.
"""


def pytest_configure(config: pytest.Config) -> None:
    config.option.loadscopereorder = False  # keep the order of the collection


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> Iterator[None]:
    """In a worker, sort the files: those in FIRST, then those with most tests."""
    yield
    if not hasattr(config, "workerinput"):
        return
    sizes = Counter(map(_file, items))
    ranks = {_file(item): FIRST.index(_SHARED) for item in items if "shared" in getattr(item, "fixturenames", ())}
    ranks |= {file: rank for rank, file in enumerate(FIRST)}
    items.sort(key=lambda item: (ranks.get(_file(item), len(FIRST)), -sizes[_file(item)], _file(item)))


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """List the slow files."""
    seconds: Counter[str] = Counter()
    for report in chain.from_iterable(terminalreporter.stats.values()):
        if isinstance(report, pytest.TestReport):
            seconds[_file(report)] += report.duration
    for file, total in seconds.most_common():
        if total >= _SLOW_SECONDS:
            terminalreporter.write_line(f"took {total:4.0f} s: {file}")


def _file(test: pytest.Item | pytest.TestReport) -> str:
    return test.nodeid.partition("::")[0]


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
