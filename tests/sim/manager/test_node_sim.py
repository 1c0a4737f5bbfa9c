"""Whole nodes with Raft, in simulated time: recoveries whose lost nodes return, and leaders that are at fault.

`python -m tests.support.node_sim MODE 0-1999` runs a range of seeds.
"""

import shutil
from dataclasses import replace
from itertools import permutations

import pytest

from core.model import NodeState, Role
from manager.diagnosis.cluster import of_objects
from manager.finding import Code
from tests.support.node_sim.modes import MODES, run_seed
from tests.support.node_sim.world import World, simulated

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("seed", [*range(6), *(pytest.param(n, marks=pytest.mark.release) for n in range(6, 40))])
@pytest.mark.parametrize("mode", MODES)
def test_rules_hold(mode: str, seed: int) -> None:
    run_seed(mode, seed)


def test_agent_whose_standby_session_reaches_the_new_leader_too_late_tries_that_leader_again() -> None:
    run_seed("leader", 280)


def test_seed_is_repeatable() -> None:
    assert run_seed("force", 1) == run_seed("force", 1)


def remove_manager(world: World, node_id: str) -> None:
    leader = world.await_leader()
    assert leader.manager is not None
    control, node = leader.manager.control, leader.manager.store.node(node_id)
    leader.call(control.update_node(node_id, node.meta.version, replace(node.spec, role=Role.WORKER)))
    world.wait("it is demoted", lambda: leader.manager.store.node(node_id).role is Role.WORKER, 10)
    leader.call(control.remove_node(node_id, force=True))


def test_manager_that_was_removed_by_hand_stops_itself_and_not_the_cluster_after_its_own_recovery() -> None:
    with simulated(1) as world:
        (m1, m2, m3), _ = world.form(managers=3, workers=1)
        m3.power_off()
        world.run(4)
        remove_manager(world, m3.id)
        world.cut(pair for pair in permutations(world.hosts, 2) if m3 in pair)
        world.force_new_cluster(m3)
        world.wait("its own cluster runs tasks", lambda: m3.running_tasks, 30)
        world.cut(())
        world.wait("it has stopped", lambda: m3.manager is None and not m3.running_tasks, 30)
        world.run(25)
        assert m1.manager is not None
        assert m2.manager is not None
        assert world.accepts_changes(m1)
        assert world.runs_all_tasks(m1)


def test_new_manager_at_a_lost_managers_address_is_not_stopped_by_its_own_clusters_epoch() -> None:
    """The other lost manager keeps reporting the epoch there, also while the new one has not applied its log."""
    with simulated(1) as world:
        (m1, m2, m3), _ = world.form(managers=3, workers=0)
        for host in (m2, m3):
            host.power_off()
        world.force_new_cluster(m1)
        m3.start()
        world.wait("m3 has stopped", lambda: m3.agent.removal, 10)
        new = world.join("m4", Role.MANAGER, m1, ip=m2.ip)
        world.wait("m4 is a manager", lambda: new.manager, 15)
        m1.kill()
        new.kill()
        new.start()
        world.run(25)
        assert new.manager is not None
        m1.start()
        assert world.accepts_changes(world.await_leader(part=1))


@pytest.mark.parametrize("seed", range(4))
def test_worker_that_tries_the_lost_managers_first_is_not_marked_as_down_after_a_recovery(seed: int) -> None:
    with simulated(seed) as world:
        (*lost, survivor), (worker,) = world.form(managers=5, workers=1)
        world.cut(pair for pair in permutations(world.hosts, 2) if {*pair} & {*lost})
        for host in lost:
            host.power_off()
        world.run(world.rng.uniform(5, 15))
        tasks = worker.running_tasks
        world.force_new_cluster(survivor)
        store = survivor.manager.store
        world.run(1)
        world.wait("w1 is up or down", lambda: store.node(worker.id).status.state is not NodeState.UNKNOWN, 30)
        assert store.node(worker.id).status.state is NodeState.READY
        assert {*worker.running_tasks} >= {*tasks}


def test_lost_manager_that_has_joined_again_is_no_longer_reported() -> None:
    with simulated(1) as world:
        (m1, m2, m3), _ = world.form(managers=3, workers=0)
        for host in (m2, m3):
            host.power_off()
        world.force_new_cluster(m1)

        def reported() -> list[str]:
            findings = of_objects(m1.manager.store, world.now())
            return [item.message for item in findings if item.code is Code.REMOVED_MANAGER]

        m2.start()
        world.wait("m2 is reported", reported, 25)
        m2.power_off()
        shutil.rmtree(m2.folder)
        again = world.join("m2", Role.WORKER, m1, ip=m2.ip)
        world.wait("m2 has a session", lambda: again.agent.connected, 5)
        assert reported() == []
