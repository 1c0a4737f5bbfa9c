"""The command with a daemon of another version."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from core.formats import FORMAT
from pyswarm.common.greeting import FORMAT_HEADER
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.servers.versions import PROJECT, Daemon, daemons, unpack_last_release, version_in
from tests.support.waiting import wait_for

pytestmark = pytest.mark.timeout(600)


@pytest.fixture(scope="module")
def released(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return unpack_last_release(tmp_path_factory.mktemp("released"))


@pytest.fixture(scope="module")
def old(tmp_path_factory: pytest.TempPathFactory, released: Path) -> Iterator[Daemon]:
    """A manager of the last release. Its method `pyswarm` runs the command of this version."""
    with daemons(tmp_path_factory.mktemp("nodes"), old=released) as (daemon,):
        daemon.init()
        daemon.source = PROJECT
        yield daemon


@pytest.mark.parametrize("command", ["service ls", "service create --detach --no-resolve-image busybox", "status"])
def test_older_daemon_is_refused_with_one_message(old: Daemon, released: Path, command: str) -> None:
    assert old.pyswarm(*command.split(), check=False) == (
        f"the daemon at {old.client.host} runs pyswarm {version_in(released)}, which is older than this command. "
        "Nothing was changed. Run `pyswarm node upgrade`, or use the command of the daemon's version.\n"
    )
    assert old.client.get("/services") == []


def test_commands_that_an_upgrade_needs_accept_an_older_daemon(old: Daemon, released: Path, tmp_path: Path) -> None:
    assert version_in(released) in old.pyswarm("version")
    assert "Is Manager: true" in old.pyswarm("info")
    assert "Leader" in old.pyswarm("node", "ls")
    assert "swarm is not locked" in old.pyswarm("unlock", check=False)
    old.pyswarm("backup", "--passphrase-file=-", str(tmp_path / "backup"), stdin="a long passphrase\n")
    assert (tmp_path / "backup").stat().st_size > 0


async def test_newer_daemon_is_accepted(pyswarm: PyswarmCli, cluster, monkeypatch) -> None:
    monkeypatch.setattr("pyswarm.daemon.api.handlers.system.GREETING", {FORMAT_HEADER: str(FORMAT + 1)})
    await pyswarm("service", "ls")


def test_command_of_the_last_release_plans_and_deploys_a_stack(released: Path, tmp_path: Path) -> None:
    file = tmp_path / "compose.yml"
    file.write_text("services: {db: {image: postgres, volumes: ['data:/d']}}\nvolumes: {data: }")
    flags = ("--detach", "--resolve-image=never", f"-c={file}", "shop")
    with daemons(tmp_path, m1=PROJECT) as (m1,):
        m1.init()
        m1.source = released  # for the commands
        assert "+ service shop_db" in m1.pyswarm("stack", "plan", *flags, check=False)
        m1.pyswarm("stack", "deploy", *flags)
        wait_for("the service exists", lambda: "shop_db" in m1.pyswarm("service", "ls"))
        assert "No changes." in m1.pyswarm("stack", "plan", *flags)
        assert len(m1.client.get("/pyswarm/stacks/shop/releases")) == 1


def test_release_changes_nothing_while_a_worker_is_old_and_ends_at_its_timeout(released: Path, tmp_path: Path) -> None:
    file = tmp_path / "compose.yml"
    deploy = ("stack", "deploy", "--resolve-image=never", f"-c={file}", "shop")
    with daemons(tmp_path, m1=released, w1=released) as (m1, w1):
        m1.init()
        w1.join(m1, role="worker")
        file.write_text("services: {web: {image: 'web:1', ports: ['8080:80']}}")
        m1.pyswarm(*deploy, "--detach")
        m1.stop()
        m1.source = PROJECT
        m1.start()
        wait_for("the leader has found the old worker", lambda: "drains wait" in m1.pyswarm("status", check=False))

        file.write_text("services: {web: {image: 'web:2', ports: ['8080:80']}}")
        assert "has not begun within 2s, because w1 must be upgraded" in m1.pyswarm(
            *deploy, "--timeout=2s", check=False
        )
        (service,) = m1.client.get("/services")
        assert service["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"] == "web:1"
