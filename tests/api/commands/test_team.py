"""`pyswarm team`, and what a team's policy does to `pyswarm stack`."""

import json
import os
import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from core.clock import SECOND
from core.model import Team
from tests.support.gateway import gateway_for

EXAMPLES = Path(__file__).parents[3] / "examples"
STACK = """
services:
  web:
    image: nginx
    volumes: [./html:/html:ro, ./uploads:/uploads, /etc/localtime:/etc/localtime:ro, /etc/timezone:/etc/timezone:ro]
    x-routes: [{host: shop.example.com, port: 80, tls: "off"}]
    secrets: [key]
    depends_on: [db]
  db:
    image: postgres
    volumes: [data:/data]
volumes: {data: {}}
secrets: {key: {file: ./html/index.html}}
"""


def project(folder: Path, text: str = STACK) -> tuple[str, ...]:
    for name in ("html", "uploads"):
        (folder / name).mkdir(exist_ok=True)
    (folder / "html/index.html").write_text("hello")
    (folder / "compose.yml").write_text(text)
    return ("--resolve-image=never", "--project-paths=copy", "-c", str(folder / "compose.yml"))


async def test_ordinary_stack_deploys_within_a_quota_and_stays_unchanged(pyswarm, cluster, tmp_path):
    created = await pyswarm("team", "create", "shop", "--domains", "shop.example.com", "--max-memory", "16G")
    assert created.stdout == "shop\n"
    assert "512MiB of memory" in created.stderr
    assert "--constraint node.role==worker" in created.stderr
    files = project(tmp_path)
    await pyswarm("stack", "deploy", "--detach", *files, "shop")
    assert "No changes" in (await pyswarm("stack", "plan", *files, "shop")).stdout
    assert (await pyswarm("team", "ls")).stdout.splitlines()[1].split()[:7] == [
        "shop",
        "shop",
        "2",
        "0",
        "1GiB",
        "/",
        "16GiB",
    ]
    assert "Services: shop_db, shop_web" in (await pyswarm("team", "inspect", "--pretty", "shop")).stdout
    await pyswarm("team", "update", "shop", "--max-tasks=2")
    larger = project(tmp_path, STACK.replace("image: nginx", "image: nginx\n    deploy: {replicas: 2}"))
    for action in ("plan", "deploy"):
        assert (
            "exceeds the quota of team shop for tasks" in (await pyswarm.run("stack", action, *larger, "shop")).stderr
        )


@pytest.mark.parametrize(
    ("stack", "line", "expected"),
    [
        ("shop", "cap_add: [NET_ADMIN]", ("services.db.cap_add", "`pyswarm team update shop --allow cap:NET_ADMIN`")),
        ("shop", "ports: ['22:22']", ("services.db.ports", "--ports 22")),
        ("shop_eu", "user: me", ("policy of team shop", "shop_eu")),
    ],
)
async def test_plan_and_deploy_name_the_key_and_the_exception(pyswarm, cluster, tmp_path, stack, line, expected):
    await pyswarm("team", "create", "shop", "--domains", "shop.example.com")
    files, index = (
        project(tmp_path, STACK.replace("image: postgres", f"image: postgres\n    {line}")),
        cluster.store.index,
    )
    for action in ("plan", "deploy"):
        result = await pyswarm.run("stack", action, *files, stack)
        assert result.exit
        assert all(text in result.stderr for text in expected), result.stderr
    assert cluster.store.index == index


async def test_bind_mount_needs_an_exception_which_can_be_withdrawn(pyswarm, cluster, tmp_path):
    scratch = tmp_path / "scratch"
    scratch.mkdir()
    (tmp_path / "project").mkdir()
    files = project(tmp_path / "project", f"services: {{web: {{image: nginx, volumes: ['{scratch}:/mnt']}}}}")
    await pyswarm("team", "create", "shop")
    refusal = (await pyswarm.run("stack", "plan", *files, "shop")).stderr
    assert "services.web.volumes[0]" in refusal
    assert f"--allow bind:{scratch}`" in refusal
    assert "may become root" in (await pyswarm("team", "update", "shop", f"--allow=bind:{scratch}")).stderr
    await pyswarm("stack", "deploy", "--detach", *files, "shop")
    assert "WARNING: service shop_web" in (await pyswarm("team", "update", "shop", f"--allow-rm=bind:{scratch}")).stderr
    await pyswarm("service", "scale", "--detach", "shop_web=0")
    assert "policy of team shop" in (await pyswarm.run("service", "scale", "--detach", "shop_web=1")).stderr


async def test_create_lists_what_it_takes_over_and_update_changes_only_what_it_names(pyswarm, cluster, tmp_path):
    await pyswarm("stack", "deploy", "--detach", *project(tmp_path), "shop")
    assert "--domains 'shop.example.com'" in (await pyswarm.run("team", "create", "shop")).stderr
    created = await pyswarm("team", "create", "shop", "--domains=shop.example.com,*.shop.test", "--max-cpus=4")
    assert "It takes over the services shop_db, shop_web." in created.stderr
    assert "shop_data" in created.stderr
    await pyswarm("team", "update", "shop", "--stacks=shop-pr-*", "--domains-rm=*.shop.test", "--default-pids=99")
    (found,) = json.loads((await pyswarm("team", "inspect", "shop")).stdout)
    assert (found["Spec"]["Stacks"], found["Spec"]["Domains"]) == (["shop", "shop-pr-*"], ["shop.example.com"])
    assert found["Spec"]["Limits"] == {"NanoCPUs": 250_000_000, "MemoryBytes": 0, "Pids": 99, "LogBytes": 0}
    assert "has no 80" in (await pyswarm.run("team", "update", "shop", "--ports-rm=80")).stderr
    await pyswarm("team", "rm", "shop")
    assert cluster.store.all(Team) == []
    assert {"shop_db", "shop_web"} <= {service.spec.name for service in cluster.store.services()}


async def test_viewer_reads_the_usage_of_only_their_own_team(node, cluster):
    async with gateway_for(node) as gateway:
        for name in ("shop", "blog"):
            await gateway.add_team(name)
        session = await gateway.session(await gateway.add_user("ana", "viewer:shop"))
        assert [(await session.get(f"/pyswarm/teams/{name}/usage")).status for name in ("shop", "blog")] == [200, 404]


@pytest.mark.parametrize("name", ["blog", "sidecar", "vote"])
async def test_example_passes_the_policy_unchanged(pyswarm, cluster, tmp_path, name):
    folder = shutil.copytree(EXAMPLES / name, tmp_path / name)
    await pyswarm("team", "create", name, "--domains=blog.test", "--ports=8000-8099", "--max-memory=16G")
    (folder / ".env").write_text("VOTE_PASSWORD=x")
    file = next(folder.glob("*compose.yml"))
    await pyswarm("stack", "deploy", "--detach", "--resolve-image=never", "-c", str(file), name)


async def test_deployment_at_the_quota_says_what_its_push_has_deleted(pyswarm, cluster, tmp_path):
    spec = replace(cluster.cluster.spec, release_policy="safe", release_history=5)
    await cluster.write(lambda tx: tx.update(replace(cluster.cluster, spec=spec)))
    await pyswarm("team", "create", "shop", "--max-images", "350K")
    files = project(tmp_path, "services: {web: {image: nginx, volumes: ['./html:/html:ro']}}")
    for _ in range(4):
        (tmp_path / "html/index.html").write_bytes(os.urandom(100_000))
        cluster.clock.advance(SECOND)
        deployed = await pyswarm("stack", "deploy", *files, "shop")
    assert "the push of shop/files/html has deleted pyswarm.invalid/shop/files/html:sha-" in deployed.stderr
    assert "WARNING: release 1 of stack shop can no longer be restored" in deployed.stderr
    await pyswarm("stack", "rollback", "shop")
