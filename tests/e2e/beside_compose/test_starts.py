"""Health checks and readiness respect the phases in which real programs start."""

import pytest

from tests.e2e.beside_compose.programs import JOBS, POSTGRES, RABBITMQ, ROWS
from tests.e2e.beside_compose.sides import Pyswarm, Side, let_node_report

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]


def test_migration_does_not_start_during_the_temporary_server_of_postgres(side: Side) -> None:
    POSTGRES.install(side, "postgres-first-start")
    seed = side.folder / "seed.sql"
    seed.write_text("CREATE TABLE records (name text); SELECT pg_sleep(15);")
    seed.chmod(0o644)
    assert side.deploy()
    assert ROWS.has(side, "migrated")


def test_health_check_does_not_create_the_cookie_of_rabbitmq(side: Side) -> None:
    RABBITMQ.install(side, "rabbitmq-first-start")
    assert side.deploy()
    JOBS.add(side, "orders")
    assert side.engine.shell("mq", "stat -c %U ~/.erlang.cookie").stdout == b"rabbitmq\n"


def test_rabbitmq_accepts_clients_when_its_restart_has_succeeded(pyswarm: Pyswarm) -> None:
    """Check that a restart waits for the port of clients, although the port mapper listens much earlier."""
    RABBITMQ.install(pyswarm)
    assert pyswarm.deploy()
    JOBS.add(pyswarm, "orders")
    let_node_report()
    assert pyswarm.restart()
    assert JOBS.responds(pyswarm)


def test_start_interval_works_on_every_engine(pyswarm: Pyswarm) -> None:
    """Compose needs Docker Engine 25 for this key."""
    pyswarm.use("stacks/start-interval.yaml")
    pyswarm.deploy_flags = ["--timeout=90s"]
    assert pyswarm.deploy()
    assert pyswarm.cluster.running("shop_web")
