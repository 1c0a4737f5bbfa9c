"""The stack's name defaults to the project's name."""

from pathlib import Path

import pytest

from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.memory.memory_cluster import MemoryCluster

SERVICES = "services: {web: {image: nginx}}\n"
DEPLOY = ("stack", "deploy", "--detach", "--resolve-image=never")


@pytest.fixture
def project(cluster: MemoryCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    folder = tmp_path / "My.Shop"
    (folder / "src").mkdir(parents=True)
    monkeypatch.chdir(folder / "src")
    return folder


@pytest.mark.parametrize(
    ("files", "arguments", "name"),
    [
        ({"compose.yaml": SERVICES}, (), "myshop"),
        ({"compose.yaml": f"name: store\n{SERVICES}"}, (), "store"),
        ({"compose.yaml": f"name: store\n{SERVICES}", ".env": "COMPOSE_PROJECT_NAME=staging"}, (), "staging"),
        ({"compose.yaml": f"name: store\n{SERVICES}", ".env": "COMPOSE_PROJECT_NAME=staging"}, ("given",), "given"),
        ({"compose.yaml": SERVICES, "other.yml": f"name: other\n{SERVICES}"}, ("-c", "../other.yml"), "other"),
    ],
)
async def test_deploy_takes_the_name_as_compose_does(pyswarm: PyswarmCli, project: Path, files, arguments, name):
    for file, text in files.items():
        (project / file).write_text(text)
    await pyswarm(*DEPLOY, *arguments)
    assert (await pyswarm("service", "ls", "--format", "{{.Name}}")).lines == [f"{name}_web"]


async def test_all_commands_but_rm_use_the_default(pyswarm: PyswarmCli, project: Path):
    (project / "compose.yaml").write_text(SERVICES)
    await pyswarm(*DEPLOY)
    assert (await pyswarm("stack", "services", "--format", "{{.Name}}")).lines == ["myshop_web"]
    refused = await pyswarm.run("stack", "rm")
    assert (refused.exit, "requires at least 1 argument" in refused.stderr) == (1, True)


async def test_name_is_required_outside_a_project_and_for_standard_input(pyswarm: PyswarmCli, project: Path):
    outside = await pyswarm.run("stack", "ps")
    assert (outside.exit, outside.stderr.startswith("name the stack, or run the command in a folder")) == (1, True)
    piped = await pyswarm.run(*DEPLOY, "-c", "-", stdin=SERVICES)
    assert (piped.exit, piped.stderr.startswith("name the stack: it has no default")) == (1, True)
