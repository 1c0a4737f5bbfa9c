"""The set-up installs locked versions, and leaves the machine's servers as they were."""

import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement

from tests.support.system.new_machines import laptop, machines  # noqa: F401

PROJECT = Path(__file__).parents[2]


def test_each_development_tool_is_locked_at_an_allowed_version():
    lines = (PROJECT / "requirements-dev.lock").read_text().splitlines()
    locked = dict(line.split()[0].split("==") for line in lines if not line.startswith("#"))
    groups = tomllib.loads((PROJECT / "pyproject.toml").read_text())["dependency-groups"]
    tools = [Requirement(entry) for group in groups.values() for entry in group if isinstance(entry, str)]
    assert [tool.name for tool in tools if locked[tool.name] not in tool.specifier] == []


@pytest.mark.lab
@pytest.mark.nightly
@pytest.mark.timeout(900)
def test_installation_starts_no_server_and_enables_only_the_engine(machines):  # noqa: F811
    packages = ("docker.io", "docker-registry", "haproxy")
    machine = machines.new("m1", offers=packages, debian_13=True, only_sshd=True)
    policy = machine.disk / "usr/sbin/policy-rc.d"
    policy.write_text("#!/bin/sh\nexit 0\n")
    machine.run("apt-get", "update")

    machine.run("sh", "-c", (PROJECT / "scripts/install-packages").read_text(), "install-packages", *packages)

    def units_that(state):
        units = ("docker", "docker-registry", "haproxy", "ssh")
        return [unit for unit in units if machine.run("systemctl", state, unit, check=False).returncode == 0]

    assert units_that("is-active") == ["ssh"]
    assert units_that("is-enabled") == ["docker", "ssh"]
    assert policy.read_text() == "#!/bin/sh\nexit 0\n"
