"""The labels `pyswarm.smoke-test*`, which make a service a test that releases run against their new tasks."""

from dataclasses import dataclass
from functools import partial

from core.settings.label_families import Family, boolean, duration, setting

LABEL = "pyswarm.smoke-test"
TIMEOUT = f"{LABEL}.timeout"
MAX_OUTPUT = 2_000
"""So many characters of a failed test's output are stored."""


@dataclass(frozen=True, slots=True)
class SmokeTest:
    """Durations are nanoseconds."""

    # fmt: off
    enabled: bool = setting(LABEL, boolean, "", "The service is a smoke test.", default="false")
    timeout: int = setting(TIMEOUT, partial(duration, "give at least 1s, such as 5m"), "duration",
        "The test fails if it runs for longer.", default="2m")
    # fmt: on


FAMILY = Family(
    "smoke-test",
    LABEL,
    SmokeTest,
    missing=("only a smoke test has this setting", f"{LABEL}=true"),
    examples=("", "true, or {timeout: 5m}"),
)
