"""Measures the outage of a database whose volume moves to another node. `python -m benchmarks.volumes` prints JSON.

PostgreSQL has about 1 GB, and pgbench updates random rows. The outage is the longest time between two acknowledged rows
of another client. Three cases take turns, so that other programs slow down all of them equally:

  move        `pyswarm volume move`
  plain copy  scale to 0, send the volume with tar over TLS, sync, `pyswarm volume adopt`, scale to 1
  restart     scale to 0 and to 1; no way of copying can be faster

The benchmark needs root, and Debian's package postgresql.
"""

import argparse
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext

from benchmarks.report import publish, report_progress, summary
from pyswarm.tools.dev import Host
from tests.support.lab.cluster import Cluster
from tests.support.lab.databases import PASSWORD, Database, create_postgres, postgres_cluster
from tests.support.lab.moves import catch, data_folder, inspect, limited, wait_for_end
from tests.support.waiting import wait_for

NAME, PORT = "data", 5432
DATA = f"/var/lib/docker/volumes/{NAME}/_data"
AIM = 0.5
"""The limit of a move's outage, as a share of the outage of a plain copy."""
MEGABYTES_PER_SCALE = 15
WARM_UP = 10.0
"""Seconds of load before each case."""
TLS_PIPE = """
import shutil, socket, ssl, sys
is_server = len(sys.argv) == 1
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if is_server else ssl.PROTOCOL_TLS_CLIENT)
context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
if is_server:
    context.num_tickets = 0
    context.load_cert_chain("/var/lib/pyswarm/certificates/node.pem")
    listener = socket.create_server(("", 7000))
    print("ready", file=sys.stderr, flush=True)
    with context.wrap_socket(listener.accept()[0], server_side=True) as sock:
        shutil.copyfileobj(sock.makefile("rb"), sys.stdout.buffer, 1 << 18)
else:
    with context.wrap_socket(socket.create_connection((sys.argv[1], 7000))) as sock:
        while data := sys.stdin.buffer.read1(1 << 18):
            sock.sendall(data)
"""


def scale(cluster: Cluster, replicas: int) -> None:
    cluster.pyswarm("m1", "service", "scale", "--detach", f"db={replicas}")


def stop(cluster: Cluster, source: Host) -> None:
    scale(cluster, 0)
    catch("the container ends", lambda: not cluster.containers(source.name))


def move(cluster: Cluster, source: Host, target: Host) -> None:
    cluster.pyswarm("m1", "volume", "move", "--detach", NAME, "--to", target.name)
    transfer = wait_for_end(cluster, NAME, timeout=600)["Transfer"]
    assert transfer["Step"] == "done", transfer


def plain_copy(cluster: Cluster, source: Host, target: Host) -> None:
    target.run("docker", "volume", "create", NAME)
    tar, pipe = f"tar -C {DATA} --numeric-owner -b 128", '"$0" -c "$1"'
    receive = target.command("sh", "-c", f"{pipe} | {tar} -xp && sync -f {DATA}", sys.executable, TLS_PIPE)
    with subprocess.Popen(receive, stderr=subprocess.PIPE) as receiver:
        assert receiver.stderr.readline() == b"ready\n"
        stop(cluster, source)
        source.run("sh", "-c", f"{tar} -c . | {pipe} {target.address}", sys.executable, TLS_PIPE, timeout=600)
        assert receiver.wait() == 0, receiver.stderr.read()
    cluster.pyswarm("m1", "volume", "adopt", NAME, "--node", target.name)
    scale(cluster, 1)


def restart(cluster: Cluster, source: Host, target: Host) -> None:
    stop(cluster, source)
    scale(cluster, 1)


def pgbench(cluster: Cluster, port: int, *arguments: str) -> list[str]:
    server = f"host={cluster.host('m1').address} port={port} user=postgres password={PASSWORD} sslmode=disable"
    return ["pgbench", *arguments, server]


def fill(cluster: Cluster, database: Database, megabytes: int, port: int = PORT) -> None:
    """Create pgbench's tables."""
    database.query("ALTER SYSTEM SET max_wal_size = '160MB'")  # otherwise, the log adds another gigabyte
    database.query("SELECT pg_reload_conf()")
    command = pgbench(cluster, port, "--initialize", "--init-steps=dtGvp", f"-s{megabytes // MEGABYTES_PER_SCALE}")
    subprocess.run(command, check=True, capture_output=True)
    database.query("CHECKPOINT")


@contextmanager
def load(cluster: Cluster, rate: int, port: int = PORT) -> Iterator[None]:
    """Run pgbench until the database stops."""
    command = pgbench(cluster, port, "--no-vacuum", "--client=4", f"--rate={rate}", "--time=3600")
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            time.sleep(WARM_UP)
            assert process.poll() is None, "pgbench has failed"
            yield
        finally:
            process.kill()


def delete_copies(cluster: Cluster, other: Host) -> None:
    """Delete the old data on the node that is not the home, so that each case starts with an empty target."""
    wait_for("the old data is set aside", lambda: not (data_folder(other, NAME) / "PG_VERSION").exists())
    time.sleep(1)  # until the node has reported the copy
    for copy in inspect(cluster, NAME)["Copies"]:
        if copy["Kind"] != "volume":
            cluster.pyswarm("m1", "volume", "rm", "--node", copy["Hostname"], "--copy", copy["ID"], NAME)
    other.run("sh", "-c", f"docker container prune -f && docker volume rm -f {NAME}")
    other.run("sync", "-f", "/var/lib/docker", timeout=600)


def measure(
    cluster: Cluster, database: Database, case: Callable[[Cluster, Host, Host], None], rate: int, megabits: int
) -> float:
    """Return the outage in seconds."""
    home = inspect(cluster, NAME)["Hostname"]
    source, target = sorted(cluster.hosts[1:], key=lambda host: host.name != home)
    delete_copies(cluster, target)
    link = limited(source, megabits) if megabits else nullcontext()
    with link, load(cluster, rate), database.writing(pause=0.02) as writer:
        case(cluster, source, target)
        writer.check()
    return writer.longest_outage()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--megabytes", type=int, default=900, help="size of the tables (default: %(default)s)")
    parser.add_argument("--rate", type=int, default=200, help="transactions per second (default: %(default)s)")
    parser.add_argument(
        "--link", type=int, action="append", metavar="MBIT", help="limit of the network, 0 for none (default: 1000, 0)"
    )
    options = parser.parse_args()
    cases = {"move": move, "plain copy": plain_copy, "restart": restart}
    results = {}
    with postgres_cluster(1, 2, on_disk=True) as cluster:
        database = create_postgres(cluster, "db", PORT, NAME, "--constraint", "node.role==worker")
        fill(cluster, database, options.megabytes)
        for megabits in options.link or (1000, 0):
            found: dict[str, list[float]] = {name: [] for name in cases}
            for _ in range(options.rounds):
                for name, case in cases.items():
                    found[name].append(measure(cluster, database, case, options.rate, megabits))
                    report_progress(f"{megabits} Mbit/s, {name}: {found[name][-1]:.2f} s")
            ratio = round(statistics.median(found["move"]) / statistics.median(found["plain copy"]), 2)
            results[f"{megabits} Mbit/s" if megabits else "no limit"] = {
                **{f"seconds: {name}": summary(values) for name, values in found.items()},
                "ratio": ratio,
                "verdict": f"{'kept' if ratio <= AIM else 'MISSED'}: <= {AIM}",
            }
        database.check_integrity()
        publish("volumes", {"bytes": inspect(cluster, NAME)["Size"], "rate": options.rate, **results})


if __name__ == "__main__":
    main()
