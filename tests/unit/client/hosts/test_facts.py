import subprocess
import sys

import pytest

from core.errors import FailedPrecondition
from pyswarm.client.hosts.facts import SURVEY, Facts, parse_facts, system_packages


def debian(*has: str, processor: str = "x86_64") -> Facts:
    return Facts("Linux", processor, frozenset({"apt-get", "systemd", *has}))


def test_survey_finds_programs_on_the_path(tmp_path):
    (tmp_path / "pyswarm").symlink_to(sys.executable)
    done = subprocess.run(
        ["sh", "-c", SURVEY], env={"PATH": f"{tmp_path}:/usr/bin:/bin"}, capture_output=True, text=True
    )
    facts = parse_facts(done.stdout)
    assert (done.returncode, facts.system, "pyswarm" in facts.has) == (0, "Linux", True)


def test_other_output_of_the_shell_is_ignored():
    output = "Welcome!\r\nload=3\n\nsystem=Linux\nprocessor=x86_64\nhas=dockerd\nhas=state\n"
    assert parse_facts(output) == Facts("Linux", "x86_64", frozenset({"dockerd", "state"}))
    assert parse_facts("") == Facts("", "", frozenset())


def test_complete_host_needs_nothing_even_without_apt_and_systemd():
    assert system_packages(Facts("Linux", "riscv64", frozenset({"dockerd", "pyswarm"})), has_package=False) == []


def test_existing_engine_is_kept():
    assert "docker.io" not in system_packages(debian("dockerd"), has_package=False)
    assert system_packages(debian("pyswarm", "apparmor"), has_package=False) == ["docker.io", "apparmor"]


def test_snap_does_not_matter_to_a_native_host():
    assert "podman" in system_packages(debian("snap"), False, "native")


def test_host_without_apt_gets_only_pyswarm():
    assert system_packages(Facts("Linux", "aarch64", frozenset({"systemd"})), has_package=False) == []


@pytest.mark.parametrize(
    ("facts", "reason"),
    [
        (Facts("Darwin", "x86_64", frozenset()), "a node needs Linux, but this host runs Darwin"),
        (debian("snap"), "Docker is installed as a snap.*snap remove docker"),
        (debian(processor="armv7l"), "is for amd64 and arm64, but this host has armv7l.*by hand"),
        (Facts("Linux", "x86_64", frozenset({"apt-get"})), "needs systemd.*by hand"),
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
