"""What commands say about data before they act, and what they refuse."""

import json
import subprocess
from dataclasses import replace

import pytest

from core.errors import FailedPrecondition, NotFound, PermissionDenied
from core.model import (
    ContainerStatus,
    CopyKind,
    LocalVolume,
    NodeState,
    Release,
    Volume,
    VolumeAction,
    VolumeCommand,
    VolumeCopy,
)
from manager.rules.tasks import is_live
from tests.support.memory.volume_agents import VolumeAgents

SHOP = """
services:
  db:
    image: postgres:16
    volumes: ["data:/data"]
    deploy: {replicas: 1, placement: {constraints: [node.role==worker]}}
volumes: {data: {}, other: {}}
"""
RENAMED = SHOP.replace("db:", "pg:").replace("postgres:16", "docker.io/library/postgres:17")
DATABASE = SHOP.replace(":/data", ":/var/lib/postgresql/data")
TWO_DATABASES = DATABASE.replace("replicas: 1", "replicas: 2")
OTHER_VOLUME = SHOP.replace("data:/", "other:/")
LEAVE_DATA = "To continue without that data, which is not deleted, add `--leave-data shop_data`"
FLAGS = ("--resolve-image=never", "--detach")


def mounted_volume(cluster) -> str:
    (service,) = cluster.store.services()
    return service.spec.task.container.mounts[0].source


@pytest.fixture
async def agents(cluster):
    spec = replace(cluster.cluster.spec, volume_placement="pin")
    await cluster.write(lambda tx: tx.update(replace(cluster.cluster, spec=spec)))
    agents = VolumeAgents(cluster)
    await agents.add("w1")
    return agents


@pytest.fixture
def stack(pyswarm, agents):
    async def run(verb, text, *flags):
        return await pyswarm.run("stack", verb, *FLAGS, "-c-", *flags, "shop", stdin=text)

    return run


@pytest.fixture
async def shop(stack, agents):
    """Run shop_db with its volume on w1, beside the empty node w2."""
    assert (await stack("deploy", SHOP)).stderr == ""
    await agents.add("w2")
    await agents.follow_orders()


def names(cluster):
    return sorted(service.spec.name for service in cluster.services.values())


async def test_renamed_database_is_refused_until_the_old_one_is_pruned(stack, shop, cluster, pyswarm):
    for verb in ("plan", "deploy"):
        refused = await stack(verb, RENAMED)
        assert refused.exit == 1
        assert "WARNING: service shop_db is not in the files" in refused.stderr
        assert "services.pg: shop_pg would write to volume shop_data while shop_db" in refused.stderr
        assert "add --prune, which removes shop_db. To deploy anyway, add --share-data" in refused.stderr
    assert names(cluster) == ["shop_db"]

    pruned = await stack("deploy", RENAMED, "--prune")
    assert pruned.stderr == "WARNING: shop_db is removed, and stops serving volume shop_data on w1. The data stays\n"
    assert names(cluster) == ["shop_pg"]
    assert "shop_pg is removed, and stops" in (await pyswarm("stack", "rollback", "-d", "shop")).stderr


async def test_share_data_turns_the_refusal_into_a_warning(stack, shop, cluster):
    shared = await stack("deploy", RENAMED, "--share-data")
    assert "WARNING: shop_pg would write to volume shop_data" in shared.stderr
    assert names(cluster) == ["shop_db", "shop_pg"]
    again = await stack("plan", RENAMED)
    assert (again.exit, again.stdout) == (0, "No changes.\n")
    assert "service shop_db is not in the files" in again.stderr


@pytest.mark.parametrize(
    "line",
    [
        "service scale -d shop_db=2",
        "service update -d --replicas=2 shop_db",
        "service create -d --no-resolve-image --name=x --replicas=2 --mount=src=shop_data,dst=/data/db mongo",
        "stack deploy -d --resolve-image=never -c- shop",
    ],
)
async def test_second_replica_of_a_database_needs_share_data(pyswarm, stack, agents, cluster, line):
    await stack("deploy", DATABASE)
    await agents.follow_orders()
    words = line.split()
    refused = await pyswarm.run(*words, stdin=TWO_DATABASES)
    assert refused.exit == 1
    assert "To continue anyway, add --share-data" in refused.stderr
    assert [service.spec.replicas for service in cluster.services.values()] == [1]

    allowed = await pyswarm(*words[:2], "--share-data", *words[2:], stdin=TWO_DATABASES)
    assert "WARNING: several replicas of" in allowed.stderr
    assert 2 in [service.spec.replicas for service in cluster.services.values()]


@pytest.mark.parametrize("line", ["service rollback -d shop_db", "stack rollback -d shop"])
async def test_rollback_to_two_replicas_of_a_database_only_warns(pyswarm, stack, agents, line):
    await pyswarm("stack", "deploy", "-d", "--share-data", "--resolve-image=never", "-c-", "shop", stdin=TWO_DATABASES)
    await agents.follow_orders()
    await stack("deploy", DATABASE)
    await agents.follow_orders()
    assert "WARNING: several replicas of shop_db" in (await pyswarm(*line.split())).stderr


async def test_renamed_volume_is_refused_until_its_data_is_left(stack, shop, cluster):
    assert (await stack("deploy", SHOP)).stderr == ""
    for verb in ("plan", "deploy"):
        refused = await stack(verb, OTHER_VOLUME)
        assert refused.exit == 1
        assert refused.stderr.splitlines() == [
            "volume shop_data is no longer mounted by shop_db; its data stays on w1. The service starts with "
            "the empty volume shop_other. To keep the data, mount the old volume: in a compose file, give the volume "
            f"`name: shop_data`. {LEAVE_DATA}",
        ]
    assert (await stack("deploy", OTHER_VOLUME, "--leave-data=shop_dta")).exit == 1
    assert mounted_volume(cluster) == "shop_data"
    assert (await stack("deploy", OTHER_VOLUME, "--leave-data=shop_data")).stderr.splitlines() == [
        "WARNING: shop_db is down while it restarts, because it has only one task on volume shop_data",
    ]
    assert mounted_volume(cluster) == "shop_other"


async def test_postgres_18_is_refused_on_the_folder_of_17_before_anything_changes(stack, cluster):
    newer = DATABASE.replace("postgres:16", "postgres:18")
    refused = await stack("deploy", newer)
    assert (refused.exit, names(cluster)) == (1, [])
    assert "For a new database, mount the volume at /var/lib/postgresql." in refused.stderr
    assert (await stack("deploy", newer.replace("postgresql/data", "postgresql"))).exit == 0


async def test_copy_of_a_databases_service_is_refused_on_the_same_volume(stack, cluster):
    service = {"image": "postgres:17", "volumes": ["data:/var/lib/postgresql/data"]}
    text = json.dumps({"services": {"db": service, "test": service}, "volumes": {"data": {}}})
    refused = await stack("deploy", text)
    assert (refused.exit, "add --share-data" in refused.stderr, names(cluster)) == (1, True, [])
    assert (await stack("deploy", text, "--share-data")).exit == 0


@pytest.mark.parametrize("mounts", ["[]", '["data:/var/lib/postgres/data"]'])
async def test_database_is_refused_without_the_volume_of_its_data_directory(stack, agents, mounts):
    await stack("deploy", DATABASE.replace("postgres:16", "own/build"))
    await agents.follow_orders()
    mistaken = DATABASE.replace("postgres:16", "own/build").replace('["data:/var/lib/postgresql/data"]', mounts)
    refused = await stack("deploy", mistaken)
    assert (refused.exit, "add `--leave-data shop_data`" in refused.stderr) == (1, True)
    assert (await stack("deploy", mistaken, "--leave-data=shop_data")).exit == 0


@pytest.mark.parametrize("way", ["service update", "renamed service", "removed stack", "renamed and removed stack"])
async def test_other_ways_to_an_empty_volume_are_refused_too(pyswarm, stack, shop, cluster, way):
    async def change(*flags):
        if way == "service update":
            return await pyswarm.run(
                "service", "update", "-d", "--mount-add=src=shop_other,dst=/data", *flags, "shop_db"
            )
        text = OTHER_VOLUME.replace("db:", "pg:") if way.startswith("renamed") else OTHER_VOLUME
        return await stack("deploy", text, "--prune", *flags)

    if way.endswith("removed stack"):
        await pyswarm("stack", "rm", "shop")
    refused = await change()
    assert (refused.exit, LEAVE_DATA in refused.stderr) == (1, True)
    assert (await change("--leave-data=shop_data")).exit == 0
    assert mounted_volume(cluster) == "shop_other"


@pytest.mark.parametrize(
    "line", ["stack rollback -d shop", "service rollback -d shop_db", "service update -d --rollback shop_db"]
)
async def test_rollback_to_a_removed_volume_is_refused(pyswarm, stack, shop, agents, cluster, line):
    await stack("deploy", OTHER_VOLUME, "--leave-data=shop_data")
    await agents.follow_orders()
    await cluster.control.command_volume(VolumeCommand(VolumeAction.REMOVE, "shop_data"))
    await agents.follow_orders()
    refused = await pyswarm.run(*line.split())
    assert (refused.exit, "--leave-data shop_other" in refused.stderr) == (1, True)
    await pyswarm(*line.split(), "--leave-data=shop_other")
    assert mounted_volume(cluster) == "shop_data"


@pytest.mark.parametrize("line", ["stack rollback -d shop", "service rollback -d shop_db"])
async def test_rollback_may_drop_a_new_volume(pyswarm, stack, agents, cluster, line):
    with_volume = SHOP.replace("postgres:16", "web")
    await stack("deploy", with_volume.replace('["data:/data"]', "[]"))
    await stack("deploy", with_volume)
    await agents.follow_orders()
    assert "volume shop_data is no longer mounted" in (await pyswarm(*line.split())).stderr


async def test_restart_of_a_worker_that_shares_its_volume_gives_no_warning(stack, agents):
    text = """
    services:
      web: {image: web, volumes: [media:/media]}
      worker: {image: "worker:%s", volumes: [media:/media]}
    volumes: {media: {labels: {pyswarm.volume.sharing: all}}}
    """
    await stack("deploy", text % 1)
    await agents.follow_orders(3)
    assert "is down" not in (await stack("plan", text % 2)).stderr


@pytest.mark.parametrize("ending", ["remove", "mount again"])
async def test_renamed_volume_needs_attention_until_the_user_decides(stack, shop, agents, pyswarm, ending):
    renamed = await stack("deploy", OTHER_VOLUME, "--detach=false", "--leave-data=shop_data")
    assert renamed.exit == 0
    await agents.follow_orders()
    for command in ("status", "explain", "service explain shop_db", "stack explain shop"):
        shown = " ".join((await pyswarm.run(*command.split())).stdout.split())
        assert "shop_db uses the newer volume shop_other, and no longer its data in shop_data on w1" in shown
        assert "pyswarm volume rm shop_data" in shown
    if ending == "remove":
        await agents.cluster.control.command_volume(VolumeCommand(VolumeAction.REMOVE, "shop_data"))
    else:
        await stack("deploy", SHOP)
    await agents.follow_orders()
    assert "newer volume" not in (await pyswarm.run("explain")).stdout


async def test_volume_of_a_slot_that_was_scaled_away_needs_no_attention(stack, agents, pyswarm):
    per_slot = SHOP.replace("data: {}", "data: {name: 'data-{{.Task.Slot}}'}").replace("replicas: 1", "replicas: 2")
    await stack("deploy", per_slot)
    await agents.follow_orders()
    await stack(
        "deploy", per_slot.replace('"]\n    deploy: {replicas: 2', '", "other:/log"]\n    deploy: {replicas: 1')
    )
    await agents.follow_orders()
    assert {volume.spec.name for volume in agents.cluster.store.all(Volume)} == {"data-1", "data-2", "shop_other"}
    assert "newer volume" not in (await pyswarm.run("explain")).stdout


@pytest.mark.parametrize(
    ("line", "warning"),
    [
        ("service scale -d shop_db=0", "shop_db is scaled to 0, and stops serving volume shop_data on w1"),
        ("service scale -d shop_db=2", "several replicas of shop_db may write to volume shop_data"),
        ("service update -d --force shop_db", "shop_db is down while it restarts"),
        ("service update -d --constraint-add node.hostname==w2 shop_db", "w1 no longer meets the constraints"),
        ("service create -d --no-resolve-image --name x --mount src=shop_data,dst=/d postgres", "shop_db, x run the"),
        ("service rm shop_db", "shop_db is removed, and stops serving volume shop_data on w1"),
        ("stack rm --volumes shop", "this deletes the data of volume shop_data on w1. No backup of it is known"),
        ("node update --availability drain w1", "volume shop_data stays on w1, so the tasks of shop_db stop"),
        ("update --volume-placement any", "with this placement, tasks may start on another node without the data"),
        ("volume forget shop_data", "the tasks of shop_db restart with an empty volume"),
        ("volume update shop_data --sharing all", "volume shop_data now allows several writers"),
    ],
)
async def test_command_warns_before_its_change_is_stored(pyswarm, shop, cluster, monkeypatch, line, warning):
    async def refuse(change):
        raise FailedPrecondition("the store is closed")

    monkeypatch.setattr(cluster.replicator, "update", refuse)
    result = await pyswarm.run(*line.split())
    assert result.stderr.startswith(f"WARNING: {warning}")
    assert "the store is closed" in result.stderr


async def test_removal_of_a_copy_says_which_data_it_deletes(pyswarm, shop, agents, cluster, monkeypatch):
    async def refuse(command):
        raise FailedPrecondition("the store is closed")

    async def warning(copy):
        result = await pyswarm.run("volume", "rm", "shop_data", "--node=w2", f"--copy={copy}")
        assert "the store is closed" in result.stderr
        return result.stderr

    kinds = {"old": CopyKind.SET_ASIDE, "standby": CopyKind.STANDBY, "mirror": CopyKind.MIRROR}
    copies = tuple(VolumeCopy("shop_data", name, kind, at=cluster.clock.now()) for name, kind in kinds.items())
    await agents.report("w2", copies=copies)
    monkeypatch.setattr(cluster.control, "command_volume", refuse)
    assert (await warning("old")).startswith("WARNING: this deletes the earlier data of volume shop_data on w2")
    assert "WARNING" not in await warning("mirror")
    assert (await warning("standby")).startswith("WARNING: this deletes the standby copy of volume shop_data on w2")
    assert "last copy" not in await warning("standby")
    await agents.set_state("w1", NodeState.DOWN)
    assert "this may be its last copy" in await warning("standby")


async def test_docker_volume_rm_is_refused_on_the_home_while_a_service_needs_it(
    session, shop, pyswarm, cluster, node, engine
):
    async def remove(query=""):
        engine.asked.clear()
        response = await session.delete(f"http://d/volumes/shop_data{query}")
        assert (response.status == 409) == (engine.asked == [])
        return await response.text()

    await pyswarm("service", "scale", "-d", "shop_db=0")
    assert "in use" not in await remove(), "this node is not the home"
    await cluster.write(lambda tx: tx.change(tx.named(Volume, "shop_data"), node_id=node.status().node_id))
    assert "volume is in use by shop_db, whose next task would start without the data" in await remove()
    assert "in use" not in await remove("?force=1")
    await pyswarm("service", "rm", "shop_db")
    assert "in use" not in await remove()


async def test_promotion_warns_of_the_data_that_only_the_old_tasks_have(pyswarm, shop):
    flags = ("-d", "--no-resolve-image")
    canary = ("--route=a.test:80", "--canary-steps=10", "--constraint=node.role==worker")
    await pyswarm("service", "create", *flags, *canary, "--name=web", "--mount=src=shop_data,dst=/d,ro", "old")
    await pyswarm("service", "update", *flags, "--mount-rm=/d", "web")
    promoted = await pyswarm("service", "promote", "-d", "web")
    assert promoted.stderr.startswith("WARNING: volume shop_data is no longer mounted by web")


async def test_leave_names_the_node_s_data_first(pyswarm, node, cluster):
    node.local = replace(node.local, homes=("shop_data", "/srv/data"))
    refused = await pyswarm.run("leave")
    assert refused.stderr.startswith("WARNING: this node has the data of shop_data, /srv/data.")


async def test_only_changes_that_restart_the_database_have_a_warning(pyswarm, shop):
    assert (await pyswarm("service", "update", "-d", "--label-add", "a=b", "shop_db")).stderr == ""
    assert (await pyswarm("service", "rollback", "-d", "shop_db")).stderr == ""
    await pyswarm("secret", "create", "word", "-", stdin="one")
    await pyswarm("service", "update", "-d", "--secret-add", "word", "shop_db")
    assert "shop_db is down" in (await pyswarm("secret", "update", "word", "-", stdin="two")).stderr
    assert "shop_db is down" in (await pyswarm("service", "rollback", "-d", "shop_db")).stderr


async def test_docker_s_clients_get_the_warning_in_the_response(session, shop):
    service = await (await session.get("http://d/services/shop_db")).json()
    service["Spec"]["TaskTemplate"]["ContainerSpec"]["Mounts"][0]["Target"] = "/new"
    path = f"http://d/services/shop_db/update?version={service['Version']['Index']}"
    (warning,) = (await (await session.post(path, json=service["Spec"])).json())["Warnings"]
    assert "gets volume shop_data at /new instead of /data" in warning


async def test_rebalance_keeps_replicas_with_their_uploads_unless_it_is_a_cache(pyswarm, stack, agents, cluster):
    def nodes_in_use():
        return len({task.node_id for task in cluster.tasks.values() if is_live(task)})

    two = SHOP.replace("replicas: 1", "replicas: 2")
    await stack("deploy", two)
    await agents.follow_orders()
    await agents.add("w2")
    await pyswarm("service", "rebalance", "--all")
    assert nodes_in_use() == 1

    await stack("deploy", two.replace("data: {}", "data: {labels: {pyswarm.volume.placement: any}}"))
    assert (await pyswarm("service", "rebalance", "--all")).stderr == ""
    assert nodes_in_use() == 2


async def test_explain_reports_a_volume_that_was_on_several_nodes_before(pyswarm, stack, agents):
    await agents.add("w2")
    for node in ("w1", "w2"):
        await agents.report(node, volumes=(LocalVolume("shop_data"),))
    two = SHOP.replace("replicas: 1", "replicas: 2")
    await stack("deploy", two)
    assert "volume shop_data is split" in (await pyswarm.run("explain")).stdout
    kept = await pyswarm("service", "rebalance", "--all")
    assert "shop_db stays where it is: on another node, volume shop_data would lack its data" in kept.stderr
    await stack("deploy", two.replace("data: {}", "data: {labels: {pyswarm.volume.placement: any}}"))
    assert "is split" not in (await pyswarm.run("explain")).stdout


def git(folder, *arguments):
    user = ("-c", "user.name=test", "-c", "user.email=test@example.test")
    subprocess.run(["git", *user, *arguments], cwd=folder, check=True, capture_output=True)


def repository(top):
    """Create a repository with a folder `docker`, and return the flag for its compose file."""
    (top / "docker").mkdir(parents=True)
    (top / "docker/compose.yml").write_text(SHOP.replace("postgres", top.name))
    git(top, "init")
    git(top, "add", ".")
    git(top, "commit", "-m", "first")
    git(top, "commit", "--allow-empty", "-m", "second")
    return f"-c{top}/docker/compose.yml"


async def test_folder_of_another_repository_needs_a_name(pyswarm, agents, cluster, tmp_path):
    wiki, blog = repository(tmp_path / "wiki"), repository(tmp_path / "blog")
    await pyswarm("stack", "deploy", *FLAGS, wiki)
    for verb in ("plan", "deploy"):
        refused = await pyswarm.run("stack", verb, *FLAGS, blog)
        assert refused.exit == 1
        assert "stack docker was deployed from another Git repository" in refused.stderr
        assert "These files would replace" in refused.stderr
    assert len(list(cluster.store.all(Release))) == 1

    assert "WARNING: stack docker was" in (await pyswarm("stack", "deploy", *FLAGS, blog, "docker")).stderr
    assert (await pyswarm("stack", "deploy", *FLAGS, blog)).stderr == ""
    await pyswarm("stack", "rm", "docker")
    assert "has the data of an earlier stack docker" in (await pyswarm("stack", "deploy", *FLAGS, wiki)).stderr


async def test_shallow_clone_is_recognized_by_its_remote(pyswarm, agents, tmp_path):
    wiki = repository(tmp_path / "wiki")
    git(tmp_path / "wiki", "remote", "add", "origin", "git@git.test:Team/wiki.git")
    await pyswarm("stack", "deploy", *FLAGS, wiki)
    git(tmp_path, "clone", "--depth=1", f"file://{tmp_path}/wiki", "job")
    for name, code in (("wiki", 0), ("blog", 1)):
        git(tmp_path / "job", "remote", "set-url", "origin", f"https://ci:token@git.test/team/{name}")
        result = await pyswarm.run("stack", "deploy", *FLAGS, f"-c{tmp_path}/job/docker/compose.yml")
        assert (result.exit, bool(result.stderr)) == (code, bool(code))


@pytest.mark.parametrize("error", [NotFound, PermissionDenied])
async def test_failed_check_ends_the_command(shop, pyswarm, cluster, monkeypatch, error):
    def refuse(*_):
        raise error("no such route")

    monkeypatch.setattr("pyswarm.daemon.api.handlers.hazards.hazards_of", refuse)
    assert "no such route" in (await pyswarm.run("service", "rm", "shop_db")).stderr
    assert names(cluster) == ["shop_db"]


async def test_foreign_and_unnamed_volumes_are_checked(stack, shop, pyswarm, cluster):
    blog = ("stack", "deploy", *FLAGS, "--release-policy=safe", "-c-", "blog")
    foreign = "services: {web: {image: nginx, volumes: ['data:/d']}}\nvolumes: {data: {name: shop_data}}"
    refused = await pyswarm.run(*blog, stdin=foreign)
    assert "volumes.data.name: the stack shop mounts the volume shop_data too" in refused.stderr
    assert names(cluster) == ["shop_db"]
    assert "WARNING: the stack shop mounts" in (await pyswarm(*blog, "--share-data", stdin=foreign)).stderr

    task = next(task for task in cluster.store.tasks() if task.service_name == "shop_db")
    status = replace(task.status, container=ContainerStatus(image_volumes=("/data/", "/cache")))
    await cluster.write(lambda tx: tx.change(task, status=status))
    updated = await stack("deploy", SHOP.replace(":16", ":17"))
    assert "the data of shop_db in /cache is lost with each task" in updated.stderr
    assert "in /data is lost" not in updated.stderr


async def test_ci_job_must_choose_where_its_written_folder_is(pyswarm, agents, cluster, tmp_path):
    (tmp_path / "compose.yml").write_text("services: {db: {image: postgres, volumes: [./data:/data, ./etc:/e:ro]}}")
    arguments = (*FLAGS, f"-c{tmp_path}/compose.yml", "shop")
    refused = await pyswarm.run("stack", "deploy", *arguments, environment={"CI": "true"})
    assert (refused.exit, names(cluster)) == (1, [])
    assert f"WARNING: shop_db mounts {tmp_path}/etc from the checkout" in refused.stderr
    assert f"services.db: shop_db mounts {tmp_path}/data from the checkout" in refused.stderr
    for flags, variables in (
        (["--project-paths=copy"], {}),
        (["--project-paths=node"], {}),
        ([], {"GITHUB_WORKSPACE": "/elsewhere"}),
    ):
        planned = await pyswarm.run("stack", "plan", *flags, *arguments, environment={"CI": "true", **variables})
        assert (planned.exit, "checkout" in planned.stderr) == (2, False)

    await pyswarm("stack", "deploy", "--detach", "--project-paths=node", *arguments)
    again = await pyswarm.run("stack", "deploy", "--detach", *arguments, environment={"CI": "true"})
    assert again.exit == 1
    assert f"services.db: shop_db mounts {tmp_path}/data from the checkout" in again.stderr


async def test_second_replica_of_an_unknown_program_gets_one_warning(pyswarm, shop):
    (warning,) = (await pyswarm("service", "scale", "-d", "shop_db=2")).stderr.splitlines()
    assert "For a database server, keep one replica" in warning


async def test_deployment_that_allows_several_writers_announces_no_outage(stack, agents):
    await stack("deploy", SHOP)
    await agents.follow_orders()
    overlapping = SHOP.replace("replicas: 1", "update_config: {order: start-first}").replace(":16", ":17")
    assert "two tasks would write" in (await stack("plan", overlapping.replace(":/data", ":/other"))).stderr
    shared = overlapping.replace("data: {}", "data: {labels: {pyswarm.volume.sharing: all}}")
    (warning,) = (await stack("plan", shared)).stderr.splitlines()
    assert "now allows several writers" in warning
