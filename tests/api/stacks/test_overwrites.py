"""`plan` and `deploy` warn before they undo manual scaling, or replace a newer commit."""

import os
import subprocess
from pathlib import Path

import pytest

from tests.support.commands.pyswarm_cli import PyswarmCli

pytestmark = pytest.mark.usefixtures("cluster")
OLDER = "with an older one"


@pytest.fixture
def warnings_of(pyswarm: PyswarmCli):
    async def run(command: str, folder: Path) -> str:
        file = str(folder / "compose.yml")
        done = await pyswarm.run("stack", command, "--resolve-image=never", "--release-policy=safe", "-c", file, "shop")
        assert done.exit != 1, done.stderr
        return done.stderr

    return run


def write(folder: Path, keys: str = "", version: int = 1) -> None:
    (folder / "compose.yml").write_text(f"services: {{web: {{image: 'web:{version}', {keys}}}}}")


def git(folder: Path, *arguments: str, day: int = 1) -> None:
    author = ("-c", "user.name=test", "-c", "user.email=test@example.test")
    environment = os.environ | {"GIT_COMMITTER_DATE": f"2026-01-0{day}T00:00:00Z"}
    subprocess.run(["git", *author, *arguments], cwd=folder, env=environment, check=True, capture_output=True)


def repository(folder: Path, days: tuple[int, int]) -> Path:
    """Create two commits with the tags v1 and v2."""
    folder.mkdir()
    git(folder, "init")
    for version, day in enumerate(days, 1):
        write(folder, version=version)
        git(folder, "add", ".")
        git(folder, "commit", "-m", f"Version {version}", day=day)
        git(folder, "tag", f"v{version}")
    return folder


async def test_reset_of_manual_scaling_has_a_warning_whose_advice_ends_it(warnings_of, pyswarm: PyswarmCli, tmp_path):
    write(tmp_path, "deploy: {replicas: 2}")
    await warnings_of("deploy", tmp_path)
    await pyswarm("service", "scale", "--detach", "shop_web=5")
    write(tmp_path, "deploy: {replicas: 5}")
    assert not await warnings_of("plan", tmp_path)
    write(tmp_path, "deploy: {replicas: 2}")
    for command in ("plan", "deploy"):
        warning = await warnings_of(command, tmp_path)
        assert "shop_web was scaled to 5 by hand, and this deployment sets it to 2" in warning


async def test_new_number_in_the_file_has_no_warning(warnings_of, tmp_path):
    for keys in ("deploy: {replicas: 5}", "deploy: {replicas: 2}", ""):
        write(tmp_path, keys)
        assert not await warnings_of("deploy", tmp_path)


@pytest.mark.programs("git")
async def test_ancestor_of_the_deployed_commit_has_a_warning_whatever_its_time(warnings_of, tmp_path):
    project = repository(tmp_path / "project", days=(2, 1))
    await warnings_of("deploy", project)
    git(project, "checkout", "v1")
    assert OLDER in await warnings_of("plan", project)
    assert OLDER in await warnings_of("deploy", project)
    git(project, "checkout", "v2")
    assert not await warnings_of("deploy", project)


@pytest.mark.programs("git")
async def test_shallow_clones_compare_the_times_of_their_commits(warnings_of, pyswarm: PyswarmCli, tmp_path):
    project = repository(tmp_path / "project", days=(1, 2))
    for tag in ("v1", "v2"):
        git(tmp_path, "clone", "--depth=1", f"--branch={tag}", project.as_uri(), tag)
        assert not await warnings_of("deploy", tmp_path / tag)
    assert OLDER in await warnings_of("plan", tmp_path / "v1")
    await pyswarm("stack", "rollback", "shop")
    assert not await warnings_of("plan", tmp_path / "v1")
