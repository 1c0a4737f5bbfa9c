"""Runs the CI pipelines in docs/guides/ci.md, ci-over-ssh.md and teams.md."""

import asyncio
import os
import re
import shlex
import sys
from collections.abc import Mapping
from pathlib import Path
from textwrap import dedent

import aiohttp
import pytest
import yaml
from aiohttp import web

from core.model import Router, RouterSpec
from core.settings.service import settings_of
from pyswarm.daemon.node_api import InitRequest
from tests.support.fakes.fake_node import FakeNode
from tests.support.gateway import gateway_for
from tests.support.manual import guide_example
from tests.support.pipelines import PROVIDERS, claims_of, script_of
from tests.support.servers.oidc import signing_issuer


def scripts() -> dict[str, str]:
    gitlab, github = yaml.safe_load(guide_example("script:")), yaml.safe_load(guide_example("runs-on:"))
    (jenkins,) = re.findall(r"sh '''\n(.*?)'''", guide_example("pipeline {"), re.DOTALL)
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


@pytest.mark.parametrize("guide", ["ci-over-ssh", "teams"])
def test_gitlab_deploys_only_main_in_order_and_blocks_no_merge(guide: str) -> None:
    pipeline = yaml.safe_load(guide_example("script:", guide))
    assert "environment" in pipeline["deploy"], "GitLab drops only outdated jobs that have one"
    for job in (job for job in pipeline.values() if "script" in job):
        (rule,) = job["rules"]
        assert "resource_group" in job
        assert rule.get("when") != "manual" or rule["allow_failure"]
        if job["script"][-1].endswith(" shop"):
            assert rule["if"] == '$CI_COMMIT_BRANCH == "main"'


async def test_documented_pipelines_deploy_and_undo_new_versions(
    node: FakeNode, session: aiohttp.ClientSession, socket_path: Path, tmp_path: Path
) -> None:
    await node.init(InitRequest())
    assert node.cluster is not None
    store = node.cluster.store
    stack = yaml.safe_load(guide_example("image: registry"))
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


async def test_pipeline_of_a_team_deploys_main_and_previews(node: FakeNode, cluster, pyswarm, tmp_path: Path) -> None:
    pipeline = yaml.safe_load(guide_example("script:", "teams"))
    (tmp_path / "compose.yml").write_text(guide_example("x-routes", "teams"))
    await cluster.write(lambda tx: tx.create(Router("router", spec=RouterSpec(tls=False, image="haproxy"))))
    async with gateway_for(node) as gateway, signing_issuer() as issuer:
        await gateway.add_team("shop", domains=("shop.example.com",))
        page = (Path(__file__).parents[3] / "docs/guides/teams.md").read_text()
        for line in re.findall(r"(?m)^pyswarm ((?:user add ci|team create previews).*)", page):
            await pyswarm(*shlex.split(line.replace("https://gitlab.com", issuer.url)))

        async def hosts_after(job: str, branch: str) -> dict[str, str]:
            token = issuer.token(str(gateway.link), project_id="42", ref_path=f"refs/heads/{branch}")
            variables = {"CLUSTER": gateway.link.text, "PYSWARM_ID_TOKEN": token, "CI_MERGE_REQUEST_IID": "7"}
            variables["CI_JOB_TOKEN"] = f"{job} {branch}"
            default = pipeline["default"]
            script = "\n".join(default["before_script"] + pipeline[job]["script"] + default["after_script"])
            await run_job(script.replace("stack deploy", "stack deploy --detach"), tmp_path, variables)
            specs = (service.spec for service in cluster.services.values())
            return {spec.name: route.host for spec in specs for route in settings_of(spec).routes}

        with pytest.raises(AssertionError, match="none of your teams"):
            await hosts_after("deploy", "feature")
        production = {"shop_web": "shop.example.com"}
        assert await hosts_after("deploy", "main") == production
        assert await hosts_after("preview", "feature") == production | {"shop-pr-7_web": "pr-7.preview.example.com"}
        assert await hosts_after("stop", "feature") == production


@pytest.mark.parametrize("provider", PROVIDERS)
async def test_push_deploys_staging_and_only_its_tag_promotes(node, cluster, engine, pyswarm, tmp_path, provider: str):
    async with gateway_for(node) as gateway, signing_issuer() as issuer:
        await pyswarm("update", "--release-policy=safe")
        await gateway.add_team("shop", stacks=("shop", "shop-staging"))
        for ref_type, claims in claims_of(provider).items():
            flags = (f"--claim={claim}" for claim in claims)
            await pyswarm("user", "add", ref_type, "--grant=deployer:shop", f"--issuer={issuer.url}", *flags)

        async def run(ref: str, version: int) -> None:
            ref_type = "tag" if "/tags/" in ref else "branch"
            claims = {"repository_id": "42", "ref": ref}
            if provider == "GitLab":
                claims = {"project_id": "42", "ref_path": ref, "ref_protected": "true"}

            async def issue(request: web.Request) -> web.Response:
                token = issuer.token(request.query["audience"], ref_type=ref_type, **claims)
                return web.json_response({"value": token})

            issuer.handlers["/job"] = issue
            job = {"ACTIONS_ID_TOKEN_REQUEST_URL": f"{issuer.url}/job?run=1", "ACTIONS_ID_TOKEN_REQUEST_TOKEN": ref}
            if provider == "GitLab":
                token = issuer.token(str(gateway.link), ref_type=ref_type, **claims)
                job = {"PYSWARM_ID_TOKEN": token, "CI_JOB_TOKEN": ref}
            engine.responses[f"/distribution/app:{version}/json"] = {"Descriptor": {"digest": f"sha256:{version:064}"}}
            (tmp_path / "compose.yml").write_text(f"services: {{web: {{image: 'app:{version}'}}}}")
            await run_job(script_of(provider, ref_type), tmp_path, {"CLUSTER": gateway.link.text, **job})

        await run("refs/heads/main", 1)
        with pytest.raises(AssertionError, match="~ service shop-staging_web"):
            await run("refs/tags/v2", 2)
        assert cluster.store.service_by_name("shop_web") is None
        await run("refs/tags/v1", 1)
        assert cluster.store.service_by_name("shop_web").spec.task.container.image == f"app:1@sha256:{1:064}"
