"""A pytest plugin that decides which worker of a parallel run gets which test file.

Tests in tests/lab mostly wait, and all other tests mostly compute. So half of the workers begin with the lab tests, and
half with the other tests. Otherwise the lab tests would run last, and all workers would wait at the same time.
"""

from typing import Any

import pytest

FIRST = (
    "tests/lab/test_examples.py",
    "tests/lab/test_recovery.py",
    # These files share a cluster, so they follow one another. The first one creates it.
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
    "tests/lab/test_placement.py",
    "tests/lab/test_volume_placement.py",
    "tests/lab/test_proxy_protocol.py",
    # These files need hosts of their own.
    "tests/lab/test_log_cuts.py",
    "tests/lab/test_log_kills.py",
    "tests/lab/test_networks.py",
    "tests/lab/test_log_disks.py",
    "tests/lab/test_demo.py",
    "tests/lab/test_versions.py",
    "tests/lab/test_bad_input.py",
    "tests/lab/test_clocks.py",
    "tests/sim/raft/test_fuzz.py",
    "tests/packaging/test_machines.py",
    "tests/dashboard/test_pages.py",
    "tests/sim/manager/test_cluster_sim.py",
    "tests/api/test_engine_removals.py",
    "tests/api/test_pyswarm_cli.py",
    "tests/api/test_fuzz.py",
)
"""The files that run first, in this order.

They include the slowest files, so that no worker still runs a slow file when the other workers have ended.
"""


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config: pytest.Config, log: Any) -> Any:
    if config.getvalue("dist") != "loadfile":
        return None
    from xdist.scheduler import LoadFileScheduling

    class Schedule(LoadFileScheduling):
        def _assign_work_unit(self, node: Any) -> None:
            begins_with_lab = self.nodes.index(node) % 2 == 0

            def order(file: str) -> tuple[bool, int]:
                other_kind = file.startswith("tests/lab/") != begins_with_lab
                return other_kind, FIRST.index(file) if file in FIRST else len(FIRST)

            self.workqueue.move_to_end(min(self.workqueue, key=order), last=False)
            super()._assign_work_unit(node)

    return Schedule(config, log)
