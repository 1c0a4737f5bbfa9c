"""A failed deployment does not leave the old version on data that the new one has converted."""

import pytest

from tests.e2e.beside_compose.programs import NOTES, TEXTS
from tests.e2e.beside_compose.sides import Pyswarm, Side, let_node_report
from tests.support.lab.cluster import fetch
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]


def check_new_version_serves(side: Side) -> None:
    wait_for("version 2 serves", lambda: fetch(side.host.address, 8000) == "2")
    side.settle()
    assert TEXTS.has(side, "groceries")


def test_built_version_stays_if_another_service_has_a_typo(side: Side) -> None:
    NOTES.install(side, "built-notes")
    (side.folder / "Dockerfile").write_text("FROM notes\nARG VERSION\nENV VERSION=$VERSION\n")
    assert side.deploy()
    TEXTS.add(side, "groceries")

    succeeded = side.deploy(VERSION="2", STATS="slep")
    if isinstance(side, Pyswarm):  # Compose does not watch its containers
        assert not succeeded
    check_new_version_serves(side)


def test_migration_that_outlasts_the_deployment_finishes(side: Side) -> None:
    NOTES.install(side)
    assert side.deploy()
    TEXTS.add(side, "groceries")
    data = side.host.path(side.engine.api.request("GET", "/volumes/shop_data")["Mountpoint"])
    (data / "hold").touch()

    if isinstance(side, Pyswarm):
        let_node_report()  # the new task waits only for a port that the old one has opened
        side.deploy_flags = ["--timeout=45s"]
        assert not side.deploy(VERSION="2")
    else:
        assert side.deploy(VERSION="2")
    wait_for("the migration has begun", (data / "migrating").exists)
    (data / "hold").unlink()
    check_new_version_serves(side)
