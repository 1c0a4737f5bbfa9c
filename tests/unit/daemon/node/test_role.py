"""The node runs a manager while its certificate's role is manager, and never two managers at once.

ROL_01 refers to docs/internals/swarm-behaviour.md.
"""

import asyncio
from types import SimpleNamespace

import pytest

from core.model import Role
from manager.state.store import Store
from pyswarm.daemon.node.role import ManagerRole
from tests.support.waiting import eventually
from worker.session.known_epoch import KnownEpoch

STOP_SECONDS = 0.2


class Folder:
    """A fake folder of the Raft log. It records which managers use it, and whether it was wiped while in use."""

    def __init__(self) -> None:
        self.open: set[FakeManager] = set()
        self.most_open = 0
        self.wiped = 0
        self.wiped_while_open = False
        self.admits = asyncio.Event()
        """The start of a manager waits until this event is set."""
        self.admits.set()

    def wipe(self) -> None:
        self.wiped += 1
        self.wiped_while_open |= bool(self.open)


class FakeManager:
    join_progress = "half of the state is received"

    def __init__(self, folder: Folder) -> None:
        self.failure: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        self.store = Store()
        self._folder = folder
        folder.open.add(self)
        folder.most_open = max(folder.most_open, len(folder.open))

    async def start(self, bootstrap: object, managers: object) -> None:
        await self._folder.admits.wait()

    async def ended(self) -> str:
        return await self.failure

    async def stop(self) -> None:
        await asyncio.sleep(STOP_SECONDS)
        self._folder.open.discard(self)


@pytest.fixture
def folder() -> Folder:
    return Folder()


@pytest.fixture
async def identity() -> SimpleNamespace:
    return SimpleNamespace(role=Role.MANAGER)


async def do_not_lock(manager: object) -> None:
    """Used instead of the autolock task, which needs a real manager."""


@pytest.fixture
async def role(folder: Folder, identity: SimpleNamespace):
    tasks: list[asyncio.Task[None]] = []

    def spawn(name, run):
        tasks.append(asyncio.create_task(run()))

    agent = SimpleNamespace(managers=(), set_managers=lambda addrs: None)
    credentials = SimpleNamespace(identity=identity)
    made = ManagerRole(
        credentials,
        agent,
        KnownEpoch(),
        "here:2377",
        "0.0.0.0:2377",
        lambda bootstrap: FakeManager(folder),
        do_not_lock,
        folder.wipe,
        spawn,
        None,
        lambda: None,
    )
    made.certificate_changed()
    spawn("the role", made.follow)
    await eventually("the manager runs", lambda: made.manager is not None)
    yield made
    await made.stop()
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


async def test_new_manager_waits_until_the_failed_one_has_closed_the_log(role, folder):
    failed = role.manager
    failed.failure.set_result("the disk is full")
    await eventually("the failed manager is dropped", lambda: role.manager is None)
    role.certificate_changed()  # makes the node start a manager again
    await eventually("another manager runs", lambda: role.manager not in (None, failed))
    assert folder.most_open == 1


async def test_log_is_wiped_only_after_its_manager_has_stopped(role, folder, identity):
    role.manager.failure.set_result("the disk is full")
    await eventually("the failed manager is dropped", lambda: role.manager is None)
    identity.role = Role.WORKER
    role.certificate_changed()
    await eventually("the log is wiped", lambda: folder.wiped)
    assert folder.wiped == 1
    assert not folder.wiped_while_open


async def test_ROL_01_log_is_wiped_if_a_starting_manager_is_demoted(role, folder, identity):
    """A node that is demoted and promoted while its manager starts must join again with an empty log."""
    folder.admits.clear()
    failed = role.manager
    failed.failure.set_result("the disk is full")
    await eventually("another manager starts", lambda: folder.open and failed not in folder.open)
    for identity.role in (Role.WORKER, Role.MANAGER):
        role.certificate_changed()
    await asyncio.sleep(0)
    begun = set(folder.open)
    folder.admits.set()
    await eventually("a third manager runs", lambda: role.manager is not None and role.manager not in begun)
    assert folder.wiped == 1
    assert not folder.wiped_while_open
    assert folder.most_open == 1


async def test_join_progress_is_shown_until_the_join_ends(role, folder):
    assert role.join_progress == ""
    folder.admits.clear()
    role.manager.failure.set_result("the disk is full")
    await eventually("the join's progress is reported", lambda: role.join_progress == FakeManager.join_progress)
    folder.admits.set()
    await eventually("the manager runs", lambda: role.manager is not None)
    assert role.join_progress == ""
