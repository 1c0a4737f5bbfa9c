"""Divides the tests into suites, which each run with one command. See tests/README.md.

`python -m tests.suites` prints their names.
"""

from collections.abc import Collection

RELEASE, SEARCHES, ALONE = "release", "searches", "alone"
PATHS = {
    SEARCHES: (
        "e2e/native/test_generated_specs.py",
        "e2e/power/test_managers.py",
        "e2e/power/test_random_cuts.py",
    ),
    "machines": (
        "packaging/",
        "e2e/remote/",
        "e2e/encryption/test_kernel.py",
        "e2e/native/test_emulated_debian.py",
        "e2e/native/test_without_docker.py",
    ),
    "simulations": ("sim/manager/test_mixed_ranges.py",),
    "gallery": ("e2e/gallery/",),
    "failover": ("e2e/failover/",),
    "faults": ("e2e/cluster/", "e2e/power/", "e2e/raft/", "e2e/stalls/"),
    "deployments": ("e2e/releases/", "e2e/services/", "e2e/stacks/"),
    "networks": ("e2e/encryption/", "e2e/networks/", "e2e/places/", "e2e/ports/", "e2e/routes/"),
    "volumes": ("e2e/uploads/", "e2e/volumes/"),
    "executors": ("e2e/engine/", "e2e/images/", "e2e/native/"),
    "operations": ("e2e/teams/", "e2e/unattended/", "e2e/upgrades/", "e2e/workloads/"),
    "guides": ("e2e/examples/", "e2e/operations/"),
    "peers": ("e2e/beside_compose/", "e2e/beside_swarm/", "e2e/migration/"),
}
"""The nightly tests of each suite, below tests/. The first match counts."""
SUITES = (RELEASE, *PATHS, ALONE)


def is_in_suite(suite: str, test_id: str, marks: Collection[str]) -> bool:
    """Return whether the suite runs the test. Only the searches repeat tests of another suite, with new inputs."""
    if suite == SEARCHES and "hypothesis" in marks and "lab" not in marks:
        return True
    return suite == _suite_of(test_id, marks)


def _suite_of(test_id: str, marks: Collection[str]) -> str:
    if "alone" in marks:
        return ALONE
    if "nightly" not in marks:
        return RELEASE
    path = test_id.removeprefix("tests/")
    return next((suite for suite, paths in PATHS.items() if path.startswith(paths)), RELEASE)


def workers_of(suite: str, cores: int) -> int:
    """Return how many files of the suite run at the same time."""
    if suite == ALONE:
        return 1
    if suite == RELEASE:
        return cores + 2  # its tests on hosts mostly wait
    return cores + 1


if __name__ == "__main__":
    print(*SUITES)
