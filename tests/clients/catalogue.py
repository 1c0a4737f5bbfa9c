"""The third-party clients that are tested: how each is installed, and the command that runs its test cases.

The commands run on a test host with DOCKER_HOST set, and write their results to a JUnit file."""

import os
import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).parent
_ANSIBLE = "12.3.0"
_DOCKERODE = "5.0.1"
_DOCKER_PY = "7.0.0"
_TESTCONTAINERS = "4.13.3"
_DOCKER_PY_FILES = (
    *("api_config", "api_container", "api_exec", "api_healthcheck", "api_network", "api_secret", "api_service"),
    *("api_swarm", "api_volume", "client", "errors", "models_containers", "models_networks", "models_nodes"),
    *("models_services", "models_swarm", "models_volumes"),
)


@dataclass(frozen=True)
class Client:
    name: str
    version: str
    cases: str
    """`ours` for this project's test cases, or `its own` for the client's test cases."""
    install: Callable[[Path], None]
    """Installs the client into an existing folder."""
    command: Callable[[Path, Path], list[str]]
    """Returns the command that runs the cases. The arguments are the client's folder and the JUnit file to write."""
    needs_cluster: bool = True
    """Whether the host must be a manager before the cases run. If not, the cases create clusters themselves."""


def _packages(*requirements: str) -> Callable[[Path], None]:
    def install(folder: Path) -> None:
        subprocess.run([sys.executable, "-m", "venv", folder], check=True)
        subprocess.run([folder / "bin/pip", "install", "-q", "pytest==8.4.2", *requirements], check=True)

    return install


def _debian(*packages: str) -> None:
    """Install Debian packages without starting their services."""
    environment = os.environ | {"DEBIAN_FRONTEND": "noninteractive", "RUNLEVEL": "1"}
    command = ["apt-get", "install", "-y", "-qq", "--no-install-recommends", *packages]
    subprocess.run(command, env=environment, check=True, stdout=subprocess.DEVNULL)


def _install_docker_py(folder: Path) -> None:
    # This is the last release whose source archive has tests. It needs requests 2.31 or older.
    _packages(f"docker=={_DOCKER_PY}", "requests==2.31.0", "urllib3==2.2.3", "paramiko==3.5.1", "pytest-timeout")(
        folder
    )
    archive = ["download", "-q", "--no-deps", "--no-binary", "docker", f"docker=={_DOCKER_PY}", "-d", str(folder)]
    subprocess.run([folder / "bin/pip", *archive], check=True)
    subprocess.run(["tar", "--no-same-owner", "-xf", f"docker-{_DOCKER_PY}.tar.gz"], cwd=folder, check=True)


def _docker_py(folder: Path, results: Path) -> list[str]:
    source = folder / f"docker-{_DOCKER_PY}"
    files = [f"{source}/tests/integration/{name}_test.py" for name in _DOCKER_PY_FILES]
    left_out = [
        line for line in (HERE / "docker_py_left_out.txt").read_text().splitlines() if line[:1] not in ("", "#")
    ]
    options = [
        f"--rootdir={source}",
        f"--junitxml={results}",
        "--timeout=120",
        "-q",
        "-k",
        f"not ({' or '.join(left_out)})",
    ]
    return [f"{folder}/bin/python", "-m", "pytest", *options, *files]


def _install_dockerode(folder: Path) -> None:
    subprocess.run(["npm", "install", "--silent", "--prefix", folder, f"dockerode@{_DOCKERODE}"], check=True)


def _dockerode(folder: Path, results: Path) -> list[str]:
    reporter = ["--test-reporter=junit", f"--test-reporter-destination={results}"]
    return ["env", f"NODE_PATH={folder}/node_modules", "node", "--test", *reporter, str(HERE / "dockerode.cjs")]


def _ansible(folder: Path, results: Path) -> list[str]:
    output = results.with_suffix("")
    settings = {
        "ANSIBLE_CALLBACKS_ENABLED": "junit",
        "JUNIT_OUTPUT_DIR": str(output),
        "JUNIT_FAIL_ON_IGNORE": "true",
        "JUNIT_HIDE_TASK_ARGUMENTS": "true",
        "ANSIBLE_LOCALHOST_WARNING": "false",
        "LC_ALL": "C.UTF-8",
    }
    playbook = f"{folder}/bin/ansible-playbook -i localhost, -c local {HERE}/ansible.yml"
    python = f"-e ansible_python_interpreter={folder}/bin/python"
    variables = [f"{key}={value}" for key, value in settings.items()]
    return ["env", *variables, "sh", "-c", f"rm -rf {output}; {playbook} {python}; cp {output}/*.xml {results}"]


def _pytest(cases: str) -> Callable[[Path, Path], list[str]]:
    def command(folder: Path, results: Path) -> list[str]:
        options = ["-q", "-c", "/dev/null", f"--junitxml={results}", "-p", "no:cacheprovider", "--noconftest"]
        return [f"{folder}/bin/python", "-m", "pytest", *options, str(HERE / cases)]

    return command


def _install_compose(folder: Path) -> None:
    _packages()(folder)
    _debian("docker-compose")


def _install_prometheus(folder: Path) -> None:
    _packages()(folder)
    _debian("prometheus")


CLIENTS = [
    Client("dockerode", _DOCKERODE, "ours", _install_dockerode, _dockerode),
    Client(
        "testcontainers",
        _TESTCONTAINERS,
        "ours",
        _packages(f"testcontainers=={_TESTCONTAINERS}"),
        _pytest("testcontainers_cases.py"),
    ),
    Client("docker-compose", "1.29.2 (Debian 12)", "ours", _install_compose, _pytest("compose_cases.py")),
    Client("Prometheus", "2.42 (Debian 12)", "ours", _install_prometheus, _pytest("prometheus_cases.py")),
    Client(
        "Ansible",
        f"{_ANSIBLE} (community.docker 4.8.5)",
        "ours",
        _packages(f"ansible=={_ANSIBLE}", "docker==7.1.0"),
        _ansible,
    ),
    Client("docker-py", _DOCKER_PY, "its own", _install_docker_py, _docker_py, needs_cluster=False),
]
