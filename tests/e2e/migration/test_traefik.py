"""Traefik, which mounts the engine's socket, moves from Swarm to pyswarm."""

from pathlib import Path

import pytest
import yaml

from tests.clients.run import TRAEFIK, install_from_conda
from tests.clients.traefik_cases import PORT, TUTORIAL, check_updates_after_restarts, import_images, wait_for_routes
from tests.support.lab.cluster import fetch
from tests.support.lab.handovers import migrate
from tests.support.lab.swarm import new_swarm
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]


def test_moved_traefik_follows_pyswarm_after_the_daemon_was_restarted_killed_and_upgraded(tmp_path: Path) -> None:
    install_from_conda(TRAEFIK)
    stack = yaml.safe_load(TUTORIAL.read_text())
    # Swarm needs these two changes in a kernel without IPVS.
    stack["services"]["traefik"]["ports"] = [{"target": 80, "published": PORT, "mode": "host"}]
    for service in stack["services"].values():
        service["deploy"]["endpoint_mode"] = "dnsrr"
    with new_swarm(1, 1) as swarm:
        cluster = swarm.cluster
        import_images(cluster)
        swarm.deploy("s", stack)
        wait_for("Traefik routes to Swarm's tasks", lambda: fetch(cluster.host("m1").address, PORT), timeout=120)
        cluster.form()
        migrate(cluster, "copy")
        migrate(cluster, "move", "s")
        wait_for_routes(cluster, "m1")
        check_updates_after_restarts(cluster, tmp_path, "m1")
        migrate(cluster, "finish", "--yes", "--no-backup")
        wait_for_routes(cluster, "m1")
