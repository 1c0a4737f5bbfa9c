"""Chooses the `--timeout-factor` of the lab's daemons for a test file.

Several clusters share the machine. With the default timeouts, a busy moment makes a node go down or a leader change.
"""

_FACTOR = 3
ABOUT_TIMING = (
    "tests/e2e/beside_swarm/",
    "tests/e2e/cluster/test_clock_steps.py",
    "tests/e2e/cluster/test_clocks.py",
    "tests/e2e/cluster/test_faults.py",
    "tests/e2e/cluster/test_standby_sessions.py",
    "tests/e2e/encryption/test_failures.py",
    "tests/e2e/examples/test_programs.py",
    "tests/e2e/failover/",
    "tests/e2e/places/",
    "tests/e2e/remote/test_lost_manager.py",
    "tests/e2e/routes/test_updates.py",
    "tests/e2e/stalls/",
    "tests/e2e/test_application.py",
    "tests/e2e/volumes/test_homes.py",
    "tests/e2e/volumes/test_upgrade.py",
)
"""The tests whose faults last about as long as the default timeouts, or that show what these timeouts achieve.

The factor also multiplies a test's own heartbeat period, so tests that wait for the loss of a node with one are here.
"""


def timeout_factor_of(file: str) -> int:
    return 1 if file.startswith(ABOUT_TIMING) else _FACTOR
