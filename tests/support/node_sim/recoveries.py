"""Lost managers and workers return after a forced new cluster or a restore.

Rule: once two parts of a former cluster can reach each other, only the newest recovery accepts changes and runs tasks.
"""

from itertools import permutations, product

from core.model import Role
from manager.diagnosis.cluster import of_objects
from tests.support.node_sim.host import Host
from tests.support.node_sim.world import World, backup_of

_NOTICE_SECONDS = 25
"""A recovered cluster calls its former managers every ten seconds, and these tell their peers."""
_SETTLE_SECONDS = 60


def force(world: World) -> None:
    """One manager continues alone. In some runs, an admin later does the same on another one."""
    managers, workers = _form(world)
    survivor, *lost = world.rng.sample(managers, len(managers))
    _lose(world, lost, [survivor], workers)
    world.force_new_cluster(survivor)
    _bring_back(world, lost, workers)
    if world.rng.random() < 0.3:
        _send_workers_astray(world, survivor, workers)
    if world.rng.random() < 0.25:
        world.force_new_cluster(lost[0])
        survivor, lost = lost[0], [survivor, *lost[1:]]
        world.run(world.rng.uniform(0, 3))
    link = survivor, world.rng.choice(lost)
    _meet(world, survivor, lost, world.rng.choice([link, link[::-1]]), link[1].part)


def restore(world: World) -> None:
    """A new machine continues from a backup. The old cluster does not know its address."""
    managers, workers = _form(world)
    backup = backup_of(world.await_leader())
    survivor = world.new_host("new")
    _lose(world, managers, [survivor], workers)
    world.restore(backup, survivor)
    _bring_back(world, managers, workers)
    _meet(world, survivor, managers, (survivor, world.rng.choice(managers)), 0)


def _form(world: World) -> tuple[list[Host], list[Host]]:
    return world.form(managers=world.rng.choice([3, 3, 3, 3, 5]), workers=world.rng.choice([1, 1, 2]))


def _between(these: list[Host], those: list[Host]) -> list[tuple[Host, Host]]:
    return [*product(these, those), *product(those, these)]


def _lose(world: World, lost: list[Host], remaining: list[Host], workers: list[Host]) -> None:
    """Cut the lost managers off. Either they lose their power, or they keep running, with some of the workers."""
    with_lost = [host for host in workers if world.rng.random() < 0.5]
    with_remaining = [host for host in workers if host not in with_lost and world.rng.random() < 0.5]
    world.cut([*_between(remaining, [*lost, *with_lost]), *_between(lost, with_remaining)])
    if world.rng.random() < 0.7:
        for host in [*lost, *with_lost]:
            world.tell(f"{host} loses its power")
            host.power_off()
    world.run(world.rng.uniform(0, 2))


def _bring_back(world: World, lost: list[Host], workers: list[Host]) -> None:
    """Start the lost hosts while they cannot reach the recovered cluster. An admin may use the stale cluster."""
    world.run(world.rng.uniform(0, 5))
    for host in [*lost, *workers]:
        if host.process is None:
            world.tell(f"{host} returns")
            host.start()
    world.run(world.rng.choice([0, 0, 3, 8]))
    stale, action = world.leader(), world.rng.random()
    if stale is None or stale.manager is None or not world.accepts_changes(stale):
        return
    if action < 0.2:
        world.tell(f"a new worker joins {stale}")
        world.join("late", Role.WORKER, stale)
    elif action < 0.4:
        world.tell(f"{stale} removes {workers[0]}")
        stale.call(stale.manager.control.remove_node(workers[0].id, force=True))


def _send_workers_astray(world: World, survivor: Host, workers: list[Host]) -> None:
    """Let the workers look for another leader while the survivor's daemon is off."""
    world.tell(f"{survivor} pauses")
    survivor.kill()
    for host in workers:
        host.try_given_managers()
    world.run(3)
    survivor.start()


def _meet(world: World, survivor: Host, lost: list[Host], link: tuple[Host, Host], reached_part: int) -> None:
    """Open one link in one direction, and later all links. Check the rules, also after a restart of the losers."""
    apart = [(one, other) for one, other in permutations([survivor, *lost], 2) if one.part != other.part]
    world.cut(pair for pair in apart if pair != link)
    _restart_some(world)
    reached = [host for host in lost if host.part == reached_part]
    _wait_until_stopped(world, reached)

    world.cut(())
    _wait_until_stopped(world, lost)
    world.wait("the survivor accepts changes", lambda: world.accepts_changes(survivor), 10, "the survivor goes on")
    world.wait("only the survivor's tasks run", lambda: _is_alone(world, survivor), _SETTLE_SECONDS, "no second copy")
    world.wait(f"{survivor} names {lost}", lambda: _names(world, survivor, lost), _NOTICE_SECONDS, "names")

    others = [host for host in world.hosts if host is not survivor]
    tasks = [host.running_tasks for host in others]
    world.cut(product(world.hosts, [survivor]))
    for host in lost:
        _restart(world, host)
    for host in world.hosts:
        host.try_given_managers()
    world.run(world.rng.choices([2, 30], [19, 1])[0])
    accepting = [host for host in lost if world.accepts_changes(host)]
    world.check("one cluster", not accepting, f"after a restart, {accepting} accepts changes again")
    world.check("no second copy", tasks == [host.running_tasks for host in others], "a restart has changed tasks")
    world.check("no data is deleted", all(host.raft.exists() for host in lost), "a lost manager's log is gone")


def _wait_until_stopped(world: World, managers: list[Host]) -> None:
    """Wait until the managers have stopped. One that only lacks a leader could still get a quorum later."""
    end = world.loop.now + _NOTICE_SECONDS
    world.run(0.5)
    while running := [host for host in managers if host.manager is not None]:
        if world.loop.now >= end:
            accepting = [host for host in running if world.accepts_changes(host)]
            world.check("one cluster", not accepting, f"{accepting} accepts changes beside the recovered cluster")
            world.check("a removal spreads", False, f"{running} still run as managers")
        world.run(0.5)


def _restart_some(world: World) -> None:
    for _ in range(world.rng.choice([0, 1, 3])):
        world.run(world.rng.choice([0.003, 0.01, 0.1, 1]) * world.rng.uniform(0, 3))
        _restart(world, world.rng.choice(world.hosts))


def _restart(world: World, host: Host) -> None:
    world.tell(f"{host} restarts")
    host.kill()
    host.start()


def _is_alone(world: World, survivor: Host) -> bool:
    """Return whether the survivor's nodes have had a session with it, and no other tasks than its own run."""
    if survivor.manager is None or not survivor.leads:
        return False
    members = [host for host in world.hosts if survivor.manager.store.node(host.id) is not None]
    return all(host.followed == survivor.part for host in members) and world.runs_all_tasks(survivor)


def _names(world: World, survivor: Host, lost: list[Host]) -> bool:
    assert survivor.manager is not None
    findings = of_objects(survivor.manager.store, world.now())
    texts = [item.message for item in findings if "pyswarm leave --force" in item.advice]
    return all(any(host.name in text for text in texts) for host in lost)
