"""Which engine builds inside `pyswarm connect`."""

import pytest

from pyswarm.common.builds.engine_choice import for_builds, for_cluster


def of_docker(environment: dict[str, str]) -> dict[str, str]:
    return {key: value for key, value in environment.items() if key.startswith("DOCKER_")}


@pytest.mark.parametrize("outer", [{}, {"DOCKER_CONTEXT": "a"}, {"DOCKER_HOST": "tcp://b", "DOCKER_TLS_VERIFY": "1"}])
def test_deployer_builds_with_the_outer_engine_unless_it_selects_another(outer: dict[str, str]) -> None:
    inner = for_cluster(outer, "unix:///one", may_build=False)
    nested = for_cluster(inner, "unix:///two", may_build=False)
    assert of_docker(inner) == {"DOCKER_HOST": "unix:///one"}
    assert of_docker(for_builds(inner)) == of_docker(for_builds(nested)) == outer
    for chosen in (inner | {"DOCKER_HOST": "unix:///two"}, for_cluster(inner, "unix:///two", may_build=True)):
        assert of_docker(for_builds(chosen)) == {"DOCKER_HOST": "unix:///two"}
