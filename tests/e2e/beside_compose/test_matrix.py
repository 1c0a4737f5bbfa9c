"""Small services meet all events. What they notice differs from Compose exactly as the manual says."""

import os
from pathlib import Path

import pytest
import yaml

from tests.e2e.beside_compose.matrix.differences import PAGE, disagreements
from tests.e2e.beside_compose.matrix.observations import Observations, observe
from tests.e2e.beside_compose.sides import Compose, Pyswarm

pytestmark = [pytest.mark.lab, pytest.mark.release, pytest.mark.timeout(900)]
RECORDING = Path(__file__).parent / "matrix/recording.yaml"
HEADING = "# What the probes have observed under Docker Compose. tests/README.md says how to record it again.\n"


def recorded() -> Observations:
    return yaml.safe_load(RECORDING.read_text())


def as_text(observations: Observations) -> str:
    return yaml.safe_dump(observations, sort_keys=False, default_flow_style=None, width=1000)


@pytest.mark.parametrize("project_paths", ["node", pytest.param("copy", marks=pytest.mark.nightly)])
def test_pyswarm_differs_from_compose_exactly_as_the_manual_says(pyswarm: Pyswarm, project_paths: str) -> None:
    pyswarm.deploy_flags = [f"--project-paths={project_paths}"]
    observed = observe(pyswarm)
    (pyswarm.folder / "observed.yaml").write_text(as_text(observed))
    if lines := disagreements(recorded(), observed, PAGE.read_text()):
        advice = f"fix pyswarm or {PAGE.name}; all facts are in {pyswarm.folder}/observed.yaml"
        pytest.fail("\n".join([advice, *sorted(lines)]), pytrace=False)


@pytest.mark.nightly
@pytest.mark.programs("micromamba")
def test_recording_matches_real_compose(compose: Compose) -> None:
    observed = observe(compose)
    if os.environ.get("PYSWARM_COMPOSE_RECORD"):
        RECORDING.write_text(HEADING + as_text(observed))
    assert as_text(observed) == as_text(recorded())
