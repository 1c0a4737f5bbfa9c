"""A pytest plugin that decides which worker of a parallel run gets which test file.

Tests on the lab's hosts mostly wait, and all other tests mostly compute. So half of the workers begin with the former,
and half with the latter. Otherwise the lab tests would run last, and all workers would wait at the same time.
"""

from collections import Counter
from collections.abc import Iterator
from itertools import chain
from typing import Any

import pytest

from tests.progress import file_of

_SLOW_SECONDS = 20
_LAB = "tests/e2e/"
_SHARED = "all other files that use the shared cluster"
FIRST = (
    "tests/e2e/power/test_random_cuts.py",
    "tests/e2e/remote/test_first_screen.py",
    "tests/e2e/migration/test_ports.py",
    "tests/e2e/native/test_emulated_debian.py",
    "tests/e2e/examples/test_examples.py",
    "tests/e2e/examples/test_guides.py",
    "tests/e2e/cluster/test_recovery.py",
    "tests/e2e/teams/test_main_path.py",
    # These files share a cluster, and the first one creates it. They follow one another, because a file with hosts of
    # its own removes the shared cluster.
    "tests/e2e/cluster/test_form.py",
    "tests/e2e/services/test_rolling.py",
    "tests/e2e/cluster/test_faults.py",
    "tests/e2e/services/test_service.py",
    "tests/e2e/cluster/test_security.py",
    "tests/e2e/services/test_watching.py",
    "tests/e2e/services/test_secrets.py",
    "tests/e2e/cluster/test_nodes.py",
    "tests/e2e/cluster/test_restarts.py",
    "tests/e2e/services/test_exec.py",
    "tests/e2e/services/test_service_flags.py",
    "tests/e2e/services/test_jobs.py",
    _SHARED,
    # These files need hosts of their own.
    "tests/e2e/migration/test_databases.py",
    "tests/e2e/routes/test_canary.py",
    "tests/e2e/raft/test_log_cuts.py",
    "tests/e2e/raft/test_log_kills.py",
    "tests/e2e/networks/test_networks.py",
    "tests/e2e/networks/test_attachable_networks.py",
    "tests/e2e/networks/test_names.py",
    "tests/e2e/examples/test_tutorial.py",
    "tests/e2e/raft/test_log_disks.py",
    "tests/e2e/examples/test_demo.py",
    "tests/e2e/upgrades/test_versions.py",
    "tests/e2e/cluster/test_bad_input.py",
    "tests/e2e/cluster/test_clocks.py",
    "tests/e2e/cluster/test_settings.py",
    "tests/e2e/networks/test_host_problems.py",
    "tests/e2e/networks/test_port_53.py",
    "tests/sim/raft/test_fuzz.py",
    "tests/packaging/test_machines.py",
    "tests/dashboard/test_pages.py",
    "tests/api/managers/test_mixed_versions.py",
    "tests/sim/manager/test_cluster_sim.py",
    "tests/sim/manager/test_many_nodes.py",
    "tests/unit/cli/test_start_up.py",
    "tests/api/engine/test_removals.py",
    "tests/api/commands/test_cli.py",
    "tests/api/http/test_fuzz.py",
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
    sizes = Counter(file_of(item.nodeid) for item in items)
    ranks = {
        file_of(item.nodeid): FIRST.index(_SHARED) for item in items if "shared" in getattr(item, "fixturenames", ())
    }
    ranks |= {file: rank for rank, file in enumerate(FIRST)}
    order = {file: (ranks.get(file, len(FIRST)), -size, file) for file, size in sizes.items()}
    items.sort(key=lambda item: order[file_of(item.nodeid)])


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """List the slow files."""
    seconds: Counter[str] = Counter()
    for report in chain.from_iterable(terminalreporter.stats.values()):
        if isinstance(report, pytest.TestReport):
            seconds[file_of(report.nodeid)] += report.duration
    for file, total in seconds.most_common():
        if total >= _SLOW_SECONDS:
            terminalreporter.write_line(f"took {total:4.0f} s: {file}")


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
