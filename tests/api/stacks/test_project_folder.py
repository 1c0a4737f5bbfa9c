"""Work in a project's folder: short names, short commands, restarts, and deployments of some services."""

import asyncio
import json
import os
from dataclasses import replace
from pathlib import Path

import pytest

from core.clock import SECOND
from core.model import LogLine, TaskState
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.memory.memory_cluster import START, MemoryCluster
from tests.support.waiting import eventually

DEPLOY = ("deploy", "--resolve-image=never")
PLAN = ("stack", "plan", "--resolve-image=never")


def write(version: int = 1, sections: dict | None = None, **services: dict) -> None:
    services = {"db": {}, "web": {}} | services
    described = {key: {"image": f"{key}:{version}", **settings} for key, settings in services.items()}
    Path("compose.yaml").write_text(json.dumps({"services": described, **(sections or {})}))


def images(cluster: MemoryCluster) -> set[str]:
    return {service.spec.task.container.image for service in cluster.store.services()}


def running(cluster: MemoryCluster) -> dict[str, str]:
    return {task.service_name: task.id for task in cluster.store.tasks() if task.status.state is TaskState.RUNNING}


@pytest.fixture(autouse=True)
async def shop(pyswarm: PyswarmCli, cluster: MemoryCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    spec = replace(cluster.cluster.spec, release_policy="safe")
    await cluster.write(lambda tx: tx.change(cluster.cluster, spec=spec))
    folder = tmp_path / "shop"
    folder.mkdir()
    monkeypatch.chdir(folder)
    write()
    await pyswarm(*DEPLOY)
    return folder


async def test_commands_take_short_names(pyswarm: PyswarmCli):
    for line in ("service ps", "service inspect", "service update -d", "service rebalance -d", "stack ps", "ps"):
        shown = (await pyswarm(*line.split(), "web")).stdout
        assert ("shop_web" in shown, "shop_db" in shown) == (True, False), line
    for line in ("service logs web", "service history web", "service explain web"):
        await pyswarm(*line.split())
    stopped = (await pyswarm("service", "scale", "web=0")).stdout
    assert stopped.endswith("0 out of 0 tasks\nverify: Service shop_web converged\n")
    assert (await pyswarm("service", "rm", "web")).lines == ["shop_web"]


@pytest.mark.parametrize("policy", ["safe", "swarm"])
async def test_stop_is_refused_if_it_would_delete_an_unnamed_volume(pyswarm: PyswarmCli, cluster, policy: str):
    write(db={"volumes": ["/data"]})
    await pyswarm(*DEPLOY, f"--release-policy={policy}", "--detach=false")
    is_refused = "would delete the data of shop_db in /data" in (await pyswarm.run("stop")).stderr
    assert (is_refused, len(running(cluster))) == ((True, 2) if policy == "swarm" else (False, 0))


async def test_start_of_a_stopped_dependency_removes_no_route(pyswarm: PyswarmCli):
    await pyswarm("stop")
    await pyswarm("service", "update", "--detach", "--route-add=db.test:80", "db")
    write(web={"depends_on": ["db"]})
    output = (await pyswarm(*DEPLOY, "--detach", "web")).stdout
    assert ("stopped services: shop_db" in output, "Removing route" in output) == (True, False)


async def test_stopped_stack_shows_as_stopped_until_a_start_or_a_deployment(
    pyswarm: PyswarmCli, cluster: MemoryCluster
):
    assert "shop_web: stopped" in (await pyswarm("stop")).stdout
    assert running(cluster) == {}
    assert (await pyswarm("ps", "--format", "{{.State}}")).lines == ["stopped"] * 2
    assert "Stopped\n" in (await pyswarm("status")).stdout
    assert (await pyswarm("explain")).lines == ["nothing needs attention"]
    assert (await pyswarm("stack", "explain")).lines == ["stopped until `pyswarm start shop`: shop_db, shop_web"]
    assert "stopped, by " in (await pyswarm("service", "history", "--since=1", "web")).stdout
    assert "shop_web is stopped" in (await pyswarm("service", "scale", "web=1")).stderr
    assert (await pyswarm("stack", "start", "shop", "db")).lines[0] == "Starting shop_db"
    assert running(cluster).keys() == {"shop_db"}
    assert "~ service shop_web: is stopped, and starts" in (await pyswarm.run(*PLAN)).lines
    assert "Starting the stopped services: shop_web" in (await pyswarm(*DEPLOY)).lines
    assert running(cluster).keys() == {"shop_db", "shop_web"}


async def test_logs_are_those_of_the_named_services(pyswarm: PyswarmCli, cluster: MemoryCluster):
    for task in cluster.store.tasks():
        text = f"{task.service_name}\n".encode()
        cluster.lines.append(LogLine(task.service_id, task.node_id, task.id, START, False, text))
    assert sorted((await pyswarm("logs", "--raw")).lines) == ["shop_db", "shop_web"]
    for names in (["web"], ["shop_web"], ["shop", "web"]):
        assert (await pyswarm("stack", "logs", "--raw", *names)).lines == ["shop_web"]
    assert (await pyswarm.run("logs", "web", "wbe")).stderr == "stack shop has no service wbe; it has db, web\n"


async def test_exact_names_of_services_and_stacks_win(pyswarm: PyswarmCli):
    await pyswarm("service", "create", "-d", "--no-resolve-image", "--name=web", "other")
    assert (await pyswarm("service", "inspect", "-f", "{{.Spec.Name}}", "web", "db")).lines == ["web", "shop_db"]
    assert "db names a new stack here" in (await pyswarm("stack", *DEPLOY, "db")).stderr
    assert (await pyswarm("ps", "--format={{.Name}}", "db")).lines == ["db_db", "db_web"]


async def test_broken_file_leaves_full_names_and_ids_working(pyswarm: PyswarmCli, cluster: MemoryCluster, shop: Path):
    (shop / "compose.yaml").write_text("services: [")
    assert (await pyswarm("service", "ps", "shop_web")).stderr == ""
    by_id = await pyswarm("service", "ps", cluster.store.service_by_name("shop_web").id)
    assert by_id.stderr.startswith("note: short names of services do not work here: compose.yaml")


async def test_restart_announces_outages_and_leaves_nothing_to_deploy(pyswarm: PyswarmCli, cluster: MemoryCluster):
    write(sections={"volumes": {"data": {}}}, db={"expose": [5432], "volumes": ["data:/data", "/cache"]})
    await pyswarm(*DEPLOY)
    before = running(cluster)
    restart = await pyswarm("restart", "db")
    assert restart.lines[0] == "Release 3 of shop: 1 service restarts, 1 is unchanged"
    assert "! shop_db is down while it restarts: volume shop_data allows one writer" in restart.stderr
    assert "/cache" not in restart.stderr, "the next task gets the unnamed volume"
    assert [name for name, task in running(cluster).items() if task != before[name]] == ["shop_db"]
    assert (await pyswarm(*DEPLOY)).lines[0] == "No changes."


async def test_short_commands_plan_scale_list_and_roll_back(pyswarm: PyswarmCli, cluster: MemoryCluster):
    write(web={"environment": {"V": "2"}}, db={"environment": {"V": "2"}})
    planned = await pyswarm.run("plan", "--resolve-image=never", "web")
    assert (planned.exit, "shop_web" in planned.stdout, "shop_db" in planned.stdout) == (2, True, False)
    await pyswarm(*DEPLOY)
    await pyswarm("rollback", "--detach")
    assert (await pyswarm("releases", "-q")).lines == ["3", "2", "1"]
    assert (await pyswarm("scale", "--detach", "web=3")).lines == ["shop_web scaled to 3"]


async def test_plan_reports_a_files_error_without_a_cluster(pyswarm: PyswarmCli, shop: Path):
    write(web={"ports": "80"})
    planned = await pyswarm.run(f"--host=unix://{shop}/absent", "plan")
    assert planned.exit == 1
    assert "services.web.ports" in planned.stderr
    assert f"{shop}/absent" in planned.stderr


async def test_named_service_is_deployed_with_its_migration_only(pyswarm: PyswarmCli, cluster: MemoryCluster):
    started = {"condition": "service_started"}
    needs = {"db": started, "cache": started, "migrate": {"condition": "service_completed_successfully"}}
    configs = {"configs": {"of_db": {"content": "a"}}}
    write(2, configs, web={"depends_on": needs}, db={"configs": ["of_db"]}, migrate={}, cache={}, other={})
    deploying = asyncio.create_task(pyswarm(*DEPLOY, "web"))
    await eventually("the migration runs", lambda: "shop_migrate" in running(cluster))
    task = cluster.store.task(running(cluster)["shop_migrate"])
    await cluster.write(lambda tx: tx.change(task, status=replace(task.status, state=TaskState.COMPLETE)))
    note = "note: the deployment includes shop_cache, shop_migrate, which the named services need\n"
    assert (await deploying).stderr == note
    assert images(cluster) == {"db:1", "web:2", "migrate:2", "cache:2"}
    assert not list(cluster.store.configs())
    listed = await pyswarm("ps", "migrate")
    assert (listed.lines[1].split()[1:4], listed.stderr) == (["complete", "1/1", "completed"], "")
    assert "--prune needs the whole stack" in (await pyswarm.run(*DEPLOY, "--prune", "web")).stderr
    assert "have no service wbe" in (await pyswarm.run(*DEPLOY, "wbe")).stderr


async def test_edit_of_a_file_that_is_mounted_in_place_gets_a_hint(pyswarm: PyswarmCli, cluster: MemoryCluster, shop):
    (shop / "site.conf").write_text("a")
    os.utime("site.conf", ns=(0, START - SECOND))
    write(web={"volumes": ["./site.conf:/etc/site.conf"]})
    await pyswarm(*DEPLOY)
    assert "pyswarm restart" not in (await pyswarm(*DEPLOY)).stderr
    os.utime("site.conf", ns=(0, cluster.store.task(running(cluster)["shop_web"]).meta.created_at + SECOND))
    again = await pyswarm(*DEPLOY)
    assert again.stdout == "No changes.\n"
    assert again.stderr.startswith("note: ./site.conf changed after the tasks started")
    assert "`pyswarm restart shop_web`" in again.stderr


async def test_plan_says_what_absolute_and_missing_paths_become(pyswarm: PyswarmCli, shop: Path):
    write(web={"volumes": [f"{shop}/site.conf:/etc/site.conf:ro", "./sites.d:/srv/sites.d:ro"]})
    plan = await pyswarm.run(*PLAN, "--project-paths=copy")
    assert plan.exit == 2, plan.stderr
    assert "To deploy it from this machine, write ./site.conf\n" in plan.stderr
    assert "shop_web gets an empty folder at /srv/sites.d" in plan.stderr


async def test_refused_key_of_an_external_network_is_not_called_ignored(pyswarm: PyswarmCli):
    await pyswarm("network", "create", "outer")
    outer = {"external": True, "driver_opts": {"encrypted": ""}}
    write(sections={"networks": {"outer": outer}}, web={"networks": ["outer"]})
    (refusal,) = (await pyswarm.run(*PLAN)).stderr.splitlines()
    assert "network outer exists and is not encrypted; remove this key" in refusal


async def test_warnings_are_short_and_not_repeated_for_included_files(pyswarm: PyswarmCli, shop: Path):
    (shop / "shared.env").write_text('A="b"\n')
    for name in ("one", "two"):
        (shop / f"{name}.yml").write_text(f"services: {{{name}: {{image: a, env_file: shared.env}}}}")
    write(sections={"include": ["one.yml", "two.yml"]}, web={"command": [f"$UNSET_{n}" for n in range(135)]})
    of_env_file, of_variables = (await pyswarm("stack", "config")).stderr.splitlines()
    assert "shared.env:1" in of_env_file
    assert len(of_variables) < 400
