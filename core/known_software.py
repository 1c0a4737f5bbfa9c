"""The table of what pyswarm knows about particular programs. No other module names their ports or folders."""

import re
from collections.abc import Collection, Sequence
from itertools import pairwise
from pathlib import PurePosixPath
from typing import NamedTuple


class Software(NamedTuple):
    name: str
    ports: tuple[int, ...] = ()
    """The usual ports of its clients. They do not speak HTTP, and would log a request as an error."""
    images: tuple[str, ...] = ()
    """The last parts of the names of its public images."""
    folders: str = ""
    """A regular expression for its usual data directories."""
    folder_variable: str = ""
    """The variable that sets another data directory."""
    early_ports: tuple[int, ...] = ()
    """Ports that it opens before it accepts clients."""
    private_files: tuple[str, ...] = ()
    """The variables that name files which only its user, `user_id`, may read. Otherwise it refuses to start."""
    user_id: int = 0
    setup_ports: tuple[int, ...] = ()
    """Like `early_ports`, but other programs serve their clients on these, so they count only for its images."""
    needs_hostname: bool = False
    """Whether it files its data under its host name, and starts empty under another one."""
    is_public: bool = False
    """Whether clients outside the cluster are usual, such as those of a broker or of web pages."""
    servers: tuple[str, ...] = ()
    """The file names of its server's program."""
    data_flags: tuple[tuple[str, str], ...] = ()
    """The server's flags that choose the files from which it loads its data, each with its default. The first one sets
    the data directory."""


STORES = (
    Software(
        "PostgreSQL",
        ports=(5432,),
        images=("postgres", "postgresql", "postgis", "pgvector", "timescaledb", "timescaledb-ha"),
        folders=r"/var/lib/postgresql(/[\d.]+)?(/(data|docker|main|pgdata))*|/bitnami/postgresql|/home/postgres/pgdata(/data)?",
        folder_variable="PGDATA",
        servers=("postgres",),
    ),
    Software(
        "MySQL",
        (3306, 33060),
        ("mysql", "mariadb", "percona"),
        r"/var/lib/mysql|/bitnami/(mysql|mariadb)",
        servers=("mysqld", "mariadbd"),
        data_flags=(("--datadir", "/var/lib/mysql"),),
    ),
    Software(
        "MongoDB",
        (27017,),
        ("mongo", "mongodb"),
        r"/data/db|/bitnami/mongodb",
        servers=("mongod",),
        data_flags=(("--dbpath", "/data/db"),),
    ),
    Software("SQL Server", (1433,)),
    Software("Oracle", (1521,)),
    Software("CockroachDB", (26257,), ("cockroach",)),
    Software("Cassandra", (9042,), ("cassandra",)),
    Software("Neo4j", (7687,), ("neo4j",)),
    Software(
        "Elasticsearch",
        images=("elasticsearch",),
        private_files=("ELASTIC_PASSWORD_FILE", "KEYSTORE_PASSWORD_FILE"),
        user_id=1000,
    ),
    Software("OpenSearch", images=("opensearch",)),
    Software("ClickHouse", images=("clickhouse", "clickhouse-server")),
    Software("InfluxDB", images=("influxdb",), setup_ports=(9999,)),
    Software("Prometheus", images=("prometheus",), is_public=True),
    Software(
        "Redis",
        (6379,),
        ("redis", "valkey", "keydb"),
        servers=("redis-server", "valkey-server", "keydb-server"),
        data_flags=(("--dir", "/data"), ("--appendonly", "no"), ("--dbfilename", "dump.rdb")),
    ),
    Software("Memcached", (11211,), ("memcached",)),
    Software(
        "RabbitMQ", (5672,), ("rabbitmq",), early_ports=(4369, 25672, 15672, 15692), needs_hostname=True, is_public=True
    ),
    Software("Kafka", (9092,), ("kafka", "cp-kafka"), is_public=True),
    Software("ZooKeeper", (2181,), ("zookeeper",)),
    Software("NATS", (4222,), ("nats",), is_public=True),
    Software("MQTT", (1883,), ("eclipse-mosquitto",), is_public=True),
)
"""Databases and queues. Two of their tasks would have different data, so they must not serve side by side."""
_PROXIES = Software("a proxy", (6432, 26379), ("pgbouncer", "pgpool", "pgcat", "proxysql", "haproxy", "socat"))
"""They may have the port of a database, but have no data."""
_OTHERS = Software("mail, SSH, DNS and the like", (21, 22, 25, 53, 110, 143, 389, 465, 587, 636, 993, 995, 1025, 2222))

EARLY_PORTS = frozenset(port for software in STORES for port in software.early_ports)
_NOT_HTTP = EARLY_PORTS | {port for software in (*STORES, _PROXIES, _OTHERS) for port in software.ports}
NOT_FOR_BROWSERS = (_NOT_HTTP - {15672, 15692}) | {3031, 5671, 8009, 8883, 50051}
"""RabbitMQ has web pages on two of its early ports. The added ones are uwsgi, AJP, gRPC, and AMQP and MQTT with TLS."""
FOLDER_VARIABLES = tuple(software.folder_variable for software in STORES if software.folder_variable)
INIT_PROGRAMS = frozenset({"init", "s6-svscan", "tini", "dumb-init"})
"""The file names of init programs that images bring. s6-overlay has /init."""
SCRATCH_FOLDERS = ("/tmp", "/var/tmp", "/run", "/var/run", "/var/cache", "/var/log")  # noqa: S108 - paths in containers
"""Images declare volumes here only to bypass the container's layers. Their content is no data to keep."""
CACHE_NAMES = frozenset({".cache", ".vite", "__pycache__"})
"""Folders that programs create beside their code, and can create again."""
SNAPSHOT_FILES = ("dump.rdb", "temp-*.rdb")
"""What Redis and its forks write by default, also as a mere cache: a snapshot of their memory, up to an hour old."""
POSTGRES_FOLDER, OLD_POSTGRES_FOLDER = "/var/lib/postgresql", "/var/lib/postgresql/data"
"""Where the image `postgres` expects its volume from version 18 on, and before."""
_OFFICIAL_POSTGRES = re.compile(r"(docker\.io/|(.+/)?library/)?postgres(:(?P<tag>[^@]+))?(?P<digest>@.+)?")
_CLIENTS = re.compile(r"psql|pg_dump(all)?|pg_restore|(mysql|mariadb-|mongo)dump|mongorestore|(redis|valkey)-cli")
_NEWEST_TAGS = ("latest", "alpine")
_USUAL_DATA_FOLDERS = re.compile(r".*data[^/]*|/var/lib/.+|/bitnami.*|/prometheus")


def is_scratch_folder(path: str) -> bool:
    folder = PurePosixPath(path)
    return folder.name in CACHE_NAMES or any(map(folder.is_relative_to, SCRATCH_FOLDERS))


def is_data_directory(path: str, image: str = "") -> bool:
    """Return whether a database has its files at the path. A path like /data counts only with the image of a store."""
    known = software_of(image)
    if known is not None and known in STORES and not known.folders and _USUAL_DATA_FOLDERS.fullmatch(path):
        return True
    return any(re.fullmatch(software.folders, path) for software in STORES if software.folders)


def software_of(image: str) -> Software | None:
    name = re.split("[:@]", image.rpartition("/")[2])[0]
    return next((software for software in (*STORES, _PROXIES) if name in software.images), None)


def server_of(image: str, command: Sequence[str]) -> Software | None:
    """Return the store whose server the command starts; None for another program, such as its tool for dumps."""
    known = software_of(image)
    if known is None or known not in STORES:
        return None
    has_only_flags = not command or command[0].startswith("-")
    return known if has_only_flags or _program_of(command) in known.servers else None


def public_image(image: str, command: Sequence[str], targets: Collection[str] = ()) -> str:
    """Return the public image whose server a container runs, by its image, its command or its writable mounts.

    For another program, return `image`; for a database's own client, an empty string.
    """
    if command and _CLIENTS.fullmatch(PurePosixPath(command[0]).name):
        return ""
    if software_of(image) is not None:
        return image
    for software in STORES:
        has_directory = software.folders and any(re.fullmatch(software.folders, target) for target in targets)
        if _program_of(command) in software.servers or (has_directory and not command):
            return software.images[0]
    return image


def data_flags_of(image: str, command: Sequence[str]) -> dict[str, str]:
    """Return the values of the server's `data_flags`, given as `--flag value` or `--flag=value`, or their defaults."""
    server = server_of(public_image(image, command), command)
    values = dict(server.data_flags if server is not None else ())
    words = [part for word in _last_command(command) for part in word.split("=", 1)]
    given = {flag: value for flag, value in pairwise(words) if flag in values}
    if values:  # such a file can set any of the flags
        given["the configuration file"] = next((word for word in words if word.endswith(".conf")), "")
    return values | given


def _program_of(command: Sequence[str]) -> str:
    words = _last_command(command)
    return PurePosixPath(words[0]).name if words else ""


def _last_command(command: Sequence[str]) -> Sequence[str]:
    """Return `command`, or for a shell's script the words of the last command in it, without quotes."""
    if len(command) < 3 or not command[0].endswith("sh") or not command[-2].endswith("c"):
        return command
    script = command[-1].replace("\\\n", " ").strip("; \n")
    words = [word.strip("\"'") for word in re.split(r"[;\n]|&&", script)[-1].split()]
    return words[1:] if words[:1] == ["exec"] else words


def is_official_postgres(image: str) -> bool:
    return _OFFICIAL_POSTGRES.fullmatch(image) is not None


def is_postgres_from_18(image: str) -> bool:
    """Return whether the name means version 18 or later of the official image. A digest can be of any version."""
    found = _OFFICIAL_POSTGRES.fullmatch(image)
    if found is None:
        return False
    tag = found["tag"] or "latest"
    if version := re.match(r"[0-9]{1,3}(?![0-9])", tag):
        return int(version[0]) >= 18
    return tag in _NEWEST_TAGS and not found["digest"]


def setup_ports_of(image: str) -> frozenset[int]:
    """Return the ports that a task of the image may open before it accepts clients."""
    known = software_of(image)
    return EARLY_PORTS.union(known.setup_ports if known else ())


def is_database_port(image: str, port: int) -> bool:
    """Return whether a container's port belongs to a database or cache, by its image's name or by its number."""
    databases = [software for software in STORES if not software.is_public]
    return software_of(image) in databases or any(port in software.ports for software in (*databases, _PROXIES))


def is_store(image: str, ports: Collection[int]) -> bool:
    """Return whether a service is a database or a queue, by its image's name or by the ports on which it listens."""
    if (known := software_of(image)) is not None:
        return known in STORES
    return any(port in software.ports for software in STORES for port in ports)
