"""Runs the CI pipelines in docs/guides/ci.md, with the compose file on that page."""

import asyncio
import os
import re
import sys
from collections.abc import Mapping
from pathlib import Path
from textwrap import dedent

import aiohttp
import yaml

from pyswarm.daemon.node_api import InitRequest
from tests.support.fakes.fake_node import FakeNode

PAGE = (Path(__file__).parents[3] / "docs/guides/ci.md").read_text()
EXAMPLES = [dedent(text) for text in re.findall(r"(?:^    .*\n)(?:(?:^    .*)?\n)*", PAGE, re.MULTILINE)]


def example(text: str) -> str:
    """Return the page's only example that contains `text`."""
    (found,) = (each for each in EXAMPLES if text in each)
    return found


def scripts() -> dict[str, str]:
    gitlab, github = yaml.safe_load(example("script:")), yaml.safe_load(example("runs-on:"))
    (jenkins,) = re.findall(r"sh '''\n(.*?)'''", example("pipeline {"), re.DOTALL)
    return {
        "gitlab": "\n".join(gitlab["deploy"]["script"]),
        "undo": "\n".join(gitlab["undo"]["script"]),
        "jenkins": dedent(jenkins),
        "github": "\n".join(step["run"] for step in github["jobs"]["deploy"]["steps"] if "run" in step),
    }


async def run_job(script: str, folder: Path, environment: Mapping[str, str]) -> str:
    """Run the lines in one shell that stops at the first error, like GitLab, Jenkins and GitHub. Return the output."""
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    process = await asyncio.create_subprocess_exec(
        *("bash", "-eo", "pipefail", "-c", script),
        cwd=folder,
        env={"PATH": path, "HOME": str(folder), **environment},
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
    )
    output = (await process.communicate())[0].decode()
    assert process.returncode == 0, output
    return output


async def test_documented_pipelines_deploy_and_undo_new_versions(
    node: FakeNode, session: aiohttp.ClientSession, socket_path: Path, tmp_path: Path
) -> None:
    await node.init(InitRequest())
    assert node.cluster is not None
    store = node.cluster.store
    stack = yaml.safe_load(example("image: registry"))
    for service in stack["services"].values():
        # By default, a deployment waits 5 s to verify that new tasks are stable.
        service.setdefault("deploy", {})["update_config"] = {"monitor": "10ms"}
    (tmp_path / "compose.yml").write_text(yaml.safe_dump(stack))
    jobs = scripts()

    async def image_after(job: str, **environment: str) -> str:
        await run_job(jobs[job], tmp_path, {"PYSWARM_HOST": f"unix://{socket_path}", **environment})
        service = store.service_by_name("shop_web")
        assert service is not None
        return service.spec.task.container.image

    assert await image_after("gitlab", CI_COMMIT_SHORT_SHA="first") == "registry.example.com/shop:first"
    assert await image_after("jenkins", GIT_COMMIT="second") == "registry.example.com/shop:second"
    assert await image_after("github", GITHUB_SHA="third") == "registry.example.com/shop:third"
    assert await image_after("undo") == "registry.example.com/shop:second"
