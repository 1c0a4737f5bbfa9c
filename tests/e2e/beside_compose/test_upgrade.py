"""Programs from the last release keep their data, which depends on a host name or is in an unnamed volume."""

import re
from pathlib import Path

import pytest

from tests.e2e.beside_compose.events import Event, cause
from tests.e2e.beside_compose.programs import RABBITMQ, WORDPRESS, Program
from tests.e2e.beside_compose.sides import Pyswarm, let_node_report
from tests.support.lab.cluster import new_hosts
from tests.support.lab.installations import upgrade
from tests.support.servers.versions import PROJECT, unpack_last_release

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]


@pytest.mark.parametrize("program", [RABBITMQ, WORDPRESS], ids=str)
def test_data_of_the_last_release_survives_the_upgrade_and_a_reboot(tmp_path: Path, program: Program) -> None:
    source = unpack_last_release(tmp_path / "released")
    with new_hosts(managers=1, workers=0) as cluster:
        side = Pyswarm(cluster, tmp_path, source)
        program.install(side)
        assert cause(Event.FIRST_START, side)
        for store in program.stores:
            store.add(side, "before_upgrade")
        containers = side.engine.running()

        upgrade(cluster, "m1")
        side.source = PROJECT
        let_node_report()
        assert side.engine.running() == containers

        # The reboot comes first, because the data must be safe without a deployment by this version.
        for event in (Event.REBOOT, Event.NEW_VARIABLE):
            assert cause(event, side)
            for store in program.stores:
                assert store.has(side, "before_upgrade"), f"the {store.name} are gone after: {event}"


def test_what_a_task_of_the_last_release_has_saved_in_a_single_file_is_kept(tmp_path: Path) -> None:
    source = unpack_last_release(tmp_path / "released")
    (tmp_path / "settings.txt").write_text("first\n")
    service = "{image: busybox, command: sleep 1000, init: true, volumes: [./settings.txt:/settings]}"
    (tmp_path / "compose.yaml").write_text(f"services: {{app: {service}}}")
    with new_hosts(managers=1, workers=0) as cluster:
        cluster.form_from(source)

        def run(code: Path, *arguments: str):
            program = ("env", f"--chdir={tmp_path}", f"PYTHONPATH={code}", "pyswarm")
            return cluster.host("m1").run(*program, *arguments, input=b"", check=False, timeout=300)

        deploy = ("stack", "deploy", "--resolve-image=never", "--project-paths=copy", "shop")
        assert run(source, *deploy).returncode == 0
        assert run(source, "exec", "shop_app", "sh", "-c", "echo saved >/settings").returncode == 0
        upgrade(cluster, "m1")

        refusal = run(PROJECT, *deploy)
        assert refusal.returncode == 1
        (way_out,) = re.findall(r"`pyswarm (cp .*?)`", refusal.stderr.decode())
        assert run(PROJECT, *way_out.split()).returncode == 0
        assert run(PROJECT, *deploy).returncode == 0
        assert run(PROJECT, "exec", "shop_app", "cat", "/settings").stdout == b"saved\n"
