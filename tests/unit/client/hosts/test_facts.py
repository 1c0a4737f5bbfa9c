import subprocess
import sys

import pytest

from core.errors import FailedPrecondition
from pyswarm.client.hosts.facts import SURVEY, Facts, parse_facts, system_packages


def debian(*has: str, python: tuple[int, ...] = (3, 11)) -> Facts:
    return Facts("Linux", python, frozenset({"apt-get", "systemd", *has}))


def test_survey_finds_programs_on_the_path(tmp_path):
    (tmp_path / "pyswarm").symlink_to(sys.executable)
    done = subprocess.run(
        ["sh", "-c", SURVEY], env={"PATH": f"{tmp_path}:/usr/bin:/bin"}, capture_output=True, text=True
    )
    facts = parse_facts(done.stdout)
    assert (done.returncode, facts.system, "pyswarm" in facts.has) == (0, "Linux", True)


def test_other_output_of_the_shell_is_ignored():
    output = "Welcome!\r\nload=3\n\nsystem=Linux\npython=Python 3.13.0rc1\nhas=dockerd\nhas=state\n"
    assert parse_facts(output) == Facts("Linux", (3, 13), frozenset({"dockerd", "state"}))
    assert parse_facts("") == Facts("", (), frozenset())


def test_complete_host_needs_nothing_even_without_apt_and_systemd():
    assert system_packages(Facts("Linux", (3, 9), frozenset({"dockerd", "pyswarm"})), has_package=False) == []


def test_existing_engine_is_kept():
    assert "docker.io" not in system_packages(debian("dockerd"), has_package=False)
    assert system_packages(debian("pyswarm", "apparmor"), has_package=False) == ["docker.io", "apparmor"]


def test_snap_does_not_matter_to_a_native_host():
    assert "podman" in system_packages(debian("snap"), False, "native")


def test_only_an_installation_without_the_package_needs_venv():
    assert "python3-venv" in system_packages(debian(python=()), has_package=False)
    assert "python3-venv" not in system_packages(debian(), has_package=True)


@pytest.mark.parametrize(
    ("facts", "reason"),
    [
        (Facts("Darwin", (3, 13), frozenset()), "a node needs Linux, but this host runs Darwin"),
        (debian("snap"), "Docker is installed as a snap.*snap remove docker"),
        (debian(python=(3, 10)), "has Python 3.10, but pyswarm needs 3.11"),
        (Facts("Linux", (3, 13), frozenset({"systemd", "dockerd"})), "needs apt-get.*by hand"),
        (Facts("Linux", (3, 13), frozenset({"apt-get"})), "needs systemd.*by hand"),
    ],
)
def test_unsuitable_host_is_refused(facts, reason):
    with pytest.raises(FailedPrecondition, match=reason):
        system_packages(facts, has_package=False)


def test_native_host_gets_its_missing_programs_and_no_engine():
    wanted = ["conmon", "crun", "podman", "skopeo", "tini", "apparmor"]
    assert system_packages(debian("pyswarm", "runc", "apparmor"), False, "native") == wanted
    assert system_packages(debian("pyswarm", "runc", "apparmor", "native"), False) == wanted
    assert system_packages(debian("pyswarm", "native"), False, "docker") == ["docker.io"]
