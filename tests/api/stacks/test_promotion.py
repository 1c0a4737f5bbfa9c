"""`deploy --images-from` gives production the very images of staging."""

import json
from dataclasses import replace
from pathlib import Path

import aiohttp
import pytest

from core.docker.images import BUILD_INPUTS, PROJECT_PATH
from core.model import Image, Service, TaskState
from tests.support.commands.docker_cli import Result
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.data.pushes import IMAGES, Build, build_of, push
from tests.support.fakes.fake_engine import FakeEngine
from tests.support.fakes.fake_node import FakeNode
from tests.support.gateway import gateway_for
from tests.support.memory.memory_cluster import MemoryCluster
from tests.support.system.git import commit_all
from tests.support.waiting import eventually

V1, V2 = build_of(b"one"), build_of(b"two")
BUILT = {"build": "/no/such/folder"}
DB = {"image": "postgres:17"}
WAITS = {"depends_on": {"migrate": {"condition": "service_completed_successfully"}}}


class Stacks:
    """The stacks `staging` and `shop`, which are deployed from one folder."""

    def __init__(self, pyswarm, session, cluster, engine, folder: Path) -> None:
        self.pyswarm, self.cluster, self.folder = pyswarm, cluster, folder
        self._session, self._engine = session, engine
        folder.mkdir()

    def move_tag(self, digit: str) -> None:
        self._engine.responses["/distribution/postgres:17/json"] = {"Descriptor": {"digest": f"sha256:{digit * 64}"}}

    async def built(self, build: Build, key: str = "web") -> dict[str, str]:
        """Store the image as a build would, and return a service that runs it."""
        await push(self._session, f"staging/{key}", build, Tag="latest", Labels={BUILD_INPUTS: build.digest})
        return {"image": build.reference(f"staging/{key}")}

    async def stage(self, *flags: str, **services: object) -> None:
        await self.pyswarm("stack", "deploy", self._file(services), *flags, "staging")

    async def promote(self, *flags: str, command="deploy", token="", **services: object) -> Result:
        arguments = ("stack", command, self._file(services), "--images-from=staging", *flags, "shop")
        environment = {"PYSWARM_HOST": "", "PYSWARM_TOKEN": token} if token else None
        return await self.pyswarm.run(*arguments, environment=environment)

    async def refusal(self, *flags: str, **services: object) -> str:
        index = self.cluster.store.index
        plan, deploy = [await self.promote(*flags, command=command, **services) for command in ("plan", "deploy")]
        assert (plan.exit, deploy.exit, plan.stderr, self.cluster.store.index) == (1, 1, deploy.stderr, index)
        return deploy.stderr

    async def end_migration(self, service: str) -> None:
        def running():
            tasks = self.cluster.store.tasks()
            return [task for task in tasks if task.service_name == service and task.status.state is TaskState.RUNNING]

        await eventually("the migration runs", running)
        (task,) = running()
        await self.cluster.write(lambda tx: tx.change(task, status=replace(task.status, state=TaskState.COMPLETE)))

    def image(self, service: str) -> str:
        return self.cluster.store.named(Service, service).spec.task.container.image

    def _file(self, services: dict[str, object]) -> str:
        (self.folder / "compose.yml").write_text(json.dumps({"services": services}))
        return f"-c{self.folder}/compose.yml"


@pytest.fixture
async def stacks(
    pyswarm: PyswarmCli, session: aiohttp.ClientSession, cluster: MemoryCluster, engine: FakeEngine, tmp_path: Path
) -> Stacks:
    spec = replace(cluster.cluster.spec, release_policy="safe", release_history=5)
    await cluster.write(lambda tx: tx.update(replace(cluster.cluster, spec=spec)))
    stacks = Stacks(pyswarm, session, cluster, engine, tmp_path / "project")
    stacks.move_tag("1")
    return stacks


async def test_production_gets_the_digests_of_staging_and_keeps_them_after_its_removal(stacks: Stacks, pyswarm):
    await stacks.stage(web=await stacks.built(V1), db=DB)
    stacks.move_tag("2")
    services = {"web": BUILT, "db": DB, "reports": DB}
    plan = await stacks.promote(command="plan", **services)
    assert (plan.exit, "build" in plan.stdout, len(stacks.cluster.store.all(Image))) == (2, False, 1)

    done = await stacks.promote(**services)
    assert "Release 1 of shop, promotion of release 1 of staging: " in done.stdout, done.stderr
    assert stacks.image("shop_web") == V1.reference("shop/web")
    assert stacks.image("shop_db") == f"postgres:17@sha256:{'1' * 64}"
    assert stacks.image("shop_reports") == f"postgres:17@sha256:{'2' * 64}", "it has no namesake"
    assert (await stacks.promote(command="plan", **services)).stdout == "No changes.\n"

    await pyswarm("stack", "rm", "--detach=false", "staging")
    await stacks.cluster.control.prune_images(0, 0, with_pushed_tags=True)
    (kept,) = stacks.cluster.store.all(Image)
    assert (kept.spec.name, kept.spec.labels[BUILD_INPUTS]) == ("shop/web", V1.digest)


async def test_database_follows_staging_unless_the_flag_keeps_its_image(stacks: Stacks):
    await stacks.stage(db=DB)
    await stacks.promote(db=DB)
    stacks.move_tag("2")
    await stacks.stage("--moved-tags=update", db=DB)
    await stacks.promote("--moved-tags=keep", db=DB)
    assert stacks.image("shop_db").endswith("1")
    await stacks.promote(db=DB)
    assert stacks.image("shop_db").endswith("2")


@pytest.mark.programs("git")
async def test_promotion_shows_the_commit_of_its_images(stacks: Stacks, pyswarm):
    web = await stacks.built(V1)
    await stacks.stage(db=DB)
    staged = commit_all(stacks.folder)
    await stacks.stage(web=web)
    assert "note:" not in (await stacks.promote(command="plan", web=BUILT)).stderr
    commit_all(stacks.folder)
    done = await stacks.promote("-m", "v1.0", web=BUILT)
    assert f"the images are of commit {staged}-dirty, but the files are of another commit" in done.stderr
    listed = await pyswarm("stack", "releases", "--format={{.Commit}} {{.Message}}", "shop")
    assert listed.lines == [f"{staged}-dirty Promotion of release 2 of staging: v1.0"]


@pytest.mark.programs("git")
async def test_promotion_shows_uncommitted_changes_of_its_own_files(stacks: Stacks, pyswarm):
    web = await stacks.built(V1)
    await stacks.stage(db=DB)
    (stacks.folder / "compose.yml").write_text(json.dumps({"services": {"web": web}}))
    staged = commit_all(stacks.folder)
    await stacks.stage(web=web)
    await stacks.promote(web=BUILT | {"environment": {"MODE": "x"}})
    for stack, commit in (("staging", staged), ("shop", f"{staged}-dirty")):
        assert (await pyswarm("stack", "releases", "--format={{.Commit}}", stack)).lines[0] == commit


async def test_release_that_has_skipped_its_tests_is_promoted_only_without_tests(stacks: Stacks):
    smoke = {"image": "postgres:17", "depends_on": ["web"], "x-smoke-test": True}
    await stacks.stage("--skip-smoke-tests", web=await stacks.built(V1), smoke=smoke)
    assert "release 1 of staging has skipped its smoke tests" in await stacks.refusal(web=BUILT, smoke=smoke)
    assert (await stacks.promote("--skip-smoke-tests", web=BUILT, smoke=smoke)).exit == 0


async def test_only_a_succeeded_release_is_promoted(stacks: Stacks, pyswarm):
    assert "stack staging has no releases" in await stacks.refusal(web=BUILT)
    await stacks.stage(web=await stacks.built(V1))
    await stacks.stage("--detach", web=await stacks.built(V2) | WAITS, migrate={"image": "busybox"})
    assert "has not succeeded (release 2: running)" in await stacks.refusal(web=BUILT)
    await pyswarm("stack", "cancel", "staging")
    assert "has not succeeded (release 2: reverted)" in await stacks.refusal(web=BUILT)
    await pyswarm("stack", "restart", "staging")
    assert (await stacks.promote(web=BUILT)).exit == 0
    assert stacks.image("shop_web") == V1.reference("shop/web")


async def test_image_from_outside_a_release_is_refused_but_a_scaled_service_is_not(stacks: Stacks, pyswarm):
    await stacks.stage(web=await stacks.built(V1))
    await pyswarm("service", "scale", "staging_web=2")
    assert (await stacks.promote(command="plan", web=BUILT)).exit == 2
    await pyswarm("service", "update", "--image", (await stacks.built(V2))["image"], "staging_web")
    assert "staging_web got its image after release 1" in await stacks.refusal(web=BUILT)


async def test_migration_of_an_undone_release_is_not_promoted(stacks: Stacks, pyswarm):
    for build in (V1, V2):
        await stacks.stage("--detach", web=await stacks.built(build) | WAITS, migrate=await stacks.built(build, "m"))
        await stacks.end_migration("staging_migrate")
        await stacks.stage(web=await stacks.built(build) | WAITS, migrate=await stacks.built(build, "m"))
    await pyswarm("stack", "rollback", "staging")
    assert stacks.image("staging_migrate") == V2.reference("staging/m")
    await stacks.promote("--detach", web=BUILT | WAITS, migrate=BUILT)
    assert stacks.image("shop_migrate") == V1.reference("shop/migrate")


async def test_services_without_a_fitting_namesake_are_refused(stacks: Stacks):
    await stacks.stage(web=await stacks.built(V1), mail={"image": "mailpit"})
    assert "shop_api needs a build, but staging has no service api" in await stacks.refusal(web=BUILT, api=BUILT)
    sharing = {"web": BUILT | {"image": "app"}, "worker": {"image": "app"}}
    assert "shop_worker needs a build" in await stacks.refusal(**sharing)
    assert "staging has none of the services" in await stacks.refusal(db=DB)
    assert "runs mailpit, but shop_mail is to run postfix" in await stacks.refusal(mail={"image": "postfix"})
    assert "runs mailpit:latest without a digest" in await stacks.refusal(mail={"image": "mailpit:2"})
    assert (await stacks.promote("--resolve-image=never", mail={"image": "mailpit:2"})).exit == 0
    assert stacks.image("shop_mail") == "mailpit:latest"
    assert "builds nothing" in (await stacks.promote("--build", web=BUILT)).stderr


async def test_promotion_across_teams_needs_the_right_to_read(stacks: Stacks, node: FakeNode, session):
    await stacks.stage(web=await stacks.built(V1))
    await push(session, "staging/files", V2, Labels={PROJECT_PATH: "./conf"})
    async with gateway_for(node) as gateway:
        await gateway.add_team("shop")
        await gateway.add_team("staging")
        stranger = await gateway.add_user("ben", "deployer:shop")
        reader = await gateway.add_user("ana", "deployer:shop", "viewer:staging")
        assert "you may not read it" in await stacks.refusal(token=stranger.text, web=BUILT)

        async def status_of_copy(link, name: str, build: Build) -> int:
            body = {"Name": name, "Manifest": build.digest}
            async with (await gateway.session(link)).post(IMAGES.removeprefix("http://node"), json=body) as response:
                return response.status

        assert await status_of_copy(stranger, "shop/web", V1) == 409
        assert await status_of_copy(reader, "shop/files", V2) == 409, "a project's files are no image to promote"
        assert await status_of_copy(reader, "staging/other", V1) == 403
        done = await stacks.promote(token=reader.text, web=BUILT)
        assert (done.exit, stacks.image("shop_web")) == (0, V1.reference("shop/web")), done.stderr
