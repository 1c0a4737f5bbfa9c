"""The set-up installs locked versions, and leaves the machine's servers as they were."""

import os
import subprocess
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


@pytest.mark.release
@pytest.mark.root
@pytest.mark.timeout(900)
def test_setup_installs_a_missing_python_that_other_users_can_run(tmp_path):
    version = (PROJECT / ".python-version").read_text().strip()
    (tmp_path / f"python{version}").symlink_to("/bin/false")
    venv = tmp_path / "venv"
    environment = os.environ | {"PATH": f"{tmp_path}:/usr/bin:/bin", "PYSWARM_VENV": str(venv), "PYTHON": ""}
    subprocess.run([PROJECT / "scripts/setup", "--quick"], env=environment, check=True)

    program = (
        "import grpc, sqlite3, ssl, sys; print(sys.base_prefix, bool(ssl.create_default_context().get_ca_certs()))"
    )
    command = [venv / "bin/python", "-m", "tests.unprivileged", venv / "bin/python", "-c", program]
    shown = subprocess.check_output(command, cwd=PROJECT, env={"PATH": "/usr/bin:/bin"}, text=True)
    assert shown == f"{venv / 'python'} True\n"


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
