"""Measures a database's outage in `pyswarm migrate`. `python -m benchmarks.migration` prints JSON.

The outage is the longest time between two acknowledged rows. A move from Docker Swarm and the way back take turns with
`docker restart` of the same image, which no move can beat. The benchmark needs root, and Debian's package postgresql.
"""

import argparse
from collections.abc import Callable
from functools import partial

from benchmarks.report import publish, summary
from tests.support.lab.databases import DATA, IMAGE, PASSWORD, Database, load_postgres
from tests.support.lab.handovers import deploy_database, migrate
from tests.support.lab.swarm import Swarm, both_clusters

PLAIN_PORT = 5400


def outage(database: Database, action: Callable[[], object]) -> float:
    with database.writing() as writer:
        action()
        writer.check()
    return writer.longest_outage()


def plain_database(swarm: Swarm) -> Database:
    flags = ("--stop-signal", "SIGINT", "--env", f"POSTGRES_PASSWORD={PASSWORD}", "--publish", f"{PLAIN_PORT}:5432")
    swarm.docker("w1", "run", "--detach", "--name", "plain", "--volume", f"plain:{DATA}", *flags, IMAGE)
    database = Database(swarm.cluster, PLAIN_PORT)
    database.create_table()
    return database


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    rounds = parser.parse_args().rounds
    with both_clusters(1, 1) as (swarm, cluster):
        load_postgres(cluster)
        database = deploy_database(swarm, "shop")
        ways = {
            "restart": partial(outage, plain_database(swarm), partial(swarm.docker, "w1", "restart", "plain")),
            **{way: partial(outage, database, partial(migrate, cluster, way, "shop")) for way in ("move", "back")},
        }
        found: dict[str, list[float]] = {name: [] for name in ways}
        for _ in range(rounds):
            for name, way in ways.items():
                found[name].append(way())
    publish("migration", {f"{name}_s": summary(values) for name, values in found.items()})


if __name__ == "__main__":
    main()
