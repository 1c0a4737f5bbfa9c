"""Which builds the daemon accepts from a deployer. `test_confined_builds.py` runs them in a real engine."""

import json
from pathlib import Path

import pytest

from core.docker.oci import digest_of
from tests.api.gateway.calls import call
from tests.support.fakes.fake_engine import FakeEngine
from tests.support.fakes.fake_node import FakeNode
from tests.support.gateway import RunningGateway

BUILDS = "/pyswarm/builds"
TAG = "pyswarm-build.invalid/app/web"
JOB = {"Dockerfile": "FROM scratch\nCMD []", "Folders": [{"Name": ""}], "Tags": [TAG]}


@pytest.fixture
async def ana(gateway: RunningGateway, node: FakeNode, tmp_path: Path):
    """A deployer of `app`, which has the exception, and of `shop`, which has not."""
    node.build_folder = tmp_path / "builds"
    node.engine = {**node.engine, "Architecture": "x86_64"}
    await gateway.add_team("app", allow=("build",))
    await gateway.add_team("far", allow=("build",), constraints=("node.hostname==w1",))
    await gateway.add_team("seen", allow=("build",))
    grants = ("deployer:app", "deployer:shop", "deployer:far", "viewer:seen")
    return await gateway.session(await gateway.add_user("ana", *grants))


async def test_error_without_the_exception_names_the_role_and_the_way_out(gateway, node, laptop, tmp_path: Path):
    node.engine = {**node.engine, "Architecture": "x86_64"}
    (tmp_path / "project").mkdir()
    file = tmp_path / "project/compose.yml"
    file.write_text(json.dumps({"services": {"web": {"build": {"dockerfile_inline": "FROM scratch"}}}}))
    ci = await laptop(await gateway.add_user("ci", "deployer:shop"))
    without_docker = {"DOCKER_HOST": f"unix://{tmp_path}/none"}
    done = await ci.run("stack", "deploy", f"-c{file}", "shop", environment=without_docker)
    assert (done.exit, "ci is a deployer" in done.stderr) == (1, True), done.stderr
    assert "`pyswarm team update shop --allow build`. Or build on a machine with Docker" in done.stderr


async def test_daemon_refuses_all_but_the_listed_options(ana, engine: FakeEngine):
    flags = ("--network=host", "--network=blog_default", "--add-host=db:192.0.2.1", "--allow=security.insecure")
    flags += ("--cache-from=blog", "--ssh=default", "--output=/etc", "--tag=blog", "--memory=0", "--cgroup-parent=/")
    cases = [({"Flags": [flag]}, flag.partition("=")[0]) for flag in flags]
    cases += [
        ({"Flags": ["--label=pyswarm.team=blog"]}, "the label pyswarm.team"),
        ({"Secrets": {"key": "eA=="}}, "secrets"),
        ({"URLs": {"": "https://example.test/shop.git"}, "Folders": []}, "a URL"),
        ({"URLs": {"base": "docker-image://blog"}}, "additional contexts"),
        ({"Folders": [{"Name": ""}, {"Name": "other"}]}, "additional contexts"),
        ({"Platform": "linux/arm64"}, "the platform linux/arm64"),
        ({"Dockerfile": "FROM pyswarm-build.invalid/blog/web"}, "the image pyswarm-build.invalid/blog/web"),
        ({"Tags": ["postgres:17"]}, "the name postgres:17"),
        ({"Tags": [TAG, "postgres:17"]}, "the name postgres:17"),
        ({"Tags": ["pyswarm-build.invalid/blog/web"]}, "none of your teams"),
        ({"Tags": ["pyswarm-build.invalid/seen/web"]}, "may only view"),
        ({"Tags": ["pyswarm-build.invalid/shop/web"]}, "team update shop --allow build"),
        ({"Tags": ["pyswarm-build.invalid/app/../blog/web"]}, "not a valid name"),
        ({"Tags": ["pyswarm-build.invalid/far/web"]}, "vm is outside the constraints of team far"),
    ]
    for fields, reason in cases:
        status, text = await call(ana, "POST", BUILDS, JOB | fields)
        assert (status >= 400, reason in text) == (True, True), (fields, text)
    assert engine.asked == []


async def test_deployer_can_neither_find_nor_use_the_files_of_other_builds(ana, session, engine: FakeEngine):
    piece = b"the source of the blog"
    asked = {"Digests": [digest := digest_of(piece)]}
    async with session.put(f"http://node{BUILDS}/pieces/{digest}", data=piece) as response:
        assert response.status == 201
    assert digest in (await call(ana, "POST", f"{BUILDS}/pieces/missing", asked))[1]
    status, _ = await call(ana, "POST", BUILDS, JOB | {"Folders": [{"Name": "", "Data": [digest]}]})
    assert (status, engine.asked) == (404, [])
    async with ana.put(f"{BUILDS}/pieces/{digest}", data=piece) as response:
        assert response.status == 201
    assert digest not in (await call(ana, "POST", f"{BUILDS}/pieces/missing", asked))[1]
