"""The cluster's backup plan covers each volume with a home."""

from dataclasses import replace

import pytest

from core.model import Team, TeamSpec, VolumeAction
from core.model import VolumeJobKind as Job
from core.settings.volumes import BACKUP, PLACEMENT
from manager.hazards.judge import hazards_of
from manager.hazards.proposal import Proposal
from tests.support.memory.volume_cluster import VolumeCluster, back_up, mount, using

PLAN = "offsite every=1h keep=24h"


@pytest.fixture
def cluster():
    made = VolumeCluster()
    made.add_target()
    return made


def set_plan(cluster, plan=PLAN):
    cluster.set_cluster(spec=replace(cluster.store.cluster.spec, backup=plan))


def plans(cluster):
    return {job.name: job.labels[BACKUP] for _, job in cluster.jobs(Job.BACKUP)}


def test_plan_covers_present_and_later_volumes_and_restarts_no_task(cluster):
    db = cluster.deploy(using(mount(), mount("log")))
    task = cluster.only_task(db)
    set_plan(cluster)
    assert {job.name: job.partners for _, job in cluster.jobs(Job.BACKUP)} == {"data": ("log",), "log": ("data",)}
    cluster.deploy(using(mount("later"), name="web"))
    assert plans(cluster) == dict.fromkeys(("data", "log", "later"), PLAN)
    set_plan(cluster, "")
    assert (plans(cluster), cluster.only_task(db).id) == ({}, task.id)


@pytest.mark.parametrize(
    ("labels", "expected"),
    [({BACKUP: "off"}, {}), ({PLACEMENT: "any"}, {}), ({BACKUP: "offsite every=5m"}, {"data": "offsite every=5m"})],
)
def test_label_takes_precedence_and_a_cache_is_left_out(cluster, labels, expected):
    cluster.deploy(using())
    cluster.command(VolumeAction.UPDATE, labels=labels)
    set_plan(cluster)
    assert plans(cluster) == expected


def test_volume_of_a_team_is_covered_once_the_team_may_use_the_target(cluster):
    cluster.deploy(using(mount("shop_data")))
    cluster.write(lambda tx: tx.create(Team("team", spec=TeamSpec("shop", stacks=("shop",)))))
    set_plan(cluster)
    assert plans(cluster) == {}
    team = cluster.store.get(Team, "team")
    cluster.write(lambda tx: tx.change(team, spec=replace(team.spec, allow=("backup:offsite",))))
    cluster.settle()
    assert plans(cluster) == {"shop_data": PLAN}


def test_first_backups_of_a_node_run_one_at_a_time(cluster):
    for name in ("data", "one", "two", "three"):
        cluster.deploy(using(mount(name), name=name))
    set_plan(cluster)
    assert sorted(node_id for node_id, _ in cluster.jobs(Job.BACKUP)) == ["a", "b", "c"]
    first = plans(cluster)
    cluster.respond(Job.BACKUP, is_done=True, data_at=cluster.now)
    cluster.wait(6)
    assert len(plans(cluster).keys() - first.keys()) == 1


@pytest.mark.parametrize(
    ("plan", "warning"),
    [("off", "gets no more backups"), ("offsite keep=1", "deletes 1 more"), ("x=", None), ("", None)],
)
def test_weaker_plan_of_the_cluster_warns_about_its_volumes(cluster, plan, warning):
    set_plan(cluster)
    cluster.deploy(using())
    back_up(cluster)
    hazards = hazards_of(cluster.store, Proposal(cluster_backup=plan))
    assert [warning in item.message for item in hazards] == ([True] if warning else [])
