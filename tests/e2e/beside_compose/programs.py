"""Real programs: their files in stacks/, their images, and how their own clients store and find a record."""

from pathlib import Path
from typing import NamedTuple

from tests.e2e.beside_compose.engine import TIMEOUT
from tests.e2e.beside_compose.sides import Side
from tests.support.lab.images import build_images, load_images
from tests.support.waiting import wait_for

_IMAGES = Path(__file__).parent / "images"


class Store(NamedTuple):
    """A kind of data, with shell commands for its service's container. RECORD in a command stands for a record."""

    name: str
    service: str
    ping: str
    write: str
    read: str
    """Its output has the record if that exists."""

    def add(self, side: Side, record: str) -> None:
        self._run(side, self.write, record)
        assert self.has(side, record), f"{self.name}: {record} was not stored"

    def has(self, side: Side, record: str) -> bool:
        return record in self._run(side, self.read, record)

    def responds(self, side: Side) -> bool:
        return side.engine.shell(self.service, self.ping).returncode == 0

    def _run(self, side: Side, command: str, record: str) -> str:
        wait_for(f"{self.service} responds", lambda: self.responds(side), TIMEOUT)
        done = side.engine.shell(self.service, command.replace("RECORD", record))
        assert done.returncode == 0, (done.stdout + done.stderr).decode()
        return done.stdout.decode()


class Program(NamedTuple):
    name: str
    recipes: tuple[str, ...]
    stores: tuple[Store, ...]

    def __str__(self) -> str:
        return self.name

    def install(self, side: Side, stack: str = "") -> None:
        """Give the side the versions 1 and 2 of the images, and a file of stacks/; by default the program's own."""
        build_images(*self.recipes)
        load_images(side.cluster, {side.host.name: self.recipes})
        for recipe in self.recipes:
            image = Path(recipe).name
            for version in (1, 2):
                dockerfile = f"FROM {image}\nENV VERSION={version}\n".encode()
                side.host.run("docker", "build", f"--tag={image}:{version}", "-", input=dockerfile, timeout=TIMEOUT)
        side.use(f"stacks/{stack or self.name}.yaml")


def _in_wordpress(code: str) -> str:
    """Return a command that runs PHP code as the web server's user, after WordPress's installer if that is due."""
    return f"""setpriv --reuid=www-data --regid=www-data --clear-groups php -r '
        $_SERVER["HTTP_HOST"] = "localhost";
        define("WP_INSTALLING", true);
        function wp_mail() {{}}
        require "/usr/share/wordpress/wp-load.php";
        require ABSPATH . "wp-admin/includes/upgrade.php";
        is_blog_installed() or wp_install("Blog", "ada", "ada@blog.test", false);
        {code};'"""


def _get(path: str) -> str:
    """Return a command that prints a page of WordPress, or nothing after an error."""
    return f"""php -r '@readfile("http://localhost{path}");'"""


_PSQL = "psql -U postgres -c 'CREATE TABLE IF NOT EXISTS records (name text)'"
ROWS = Store(
    "rows",
    "db",
    ping="pg_isready -h 127.0.0.1",
    write=f"""{_PSQL} -c "INSERT INTO records VALUES ('RECORD')" """,
    read=f"{_PSQL} -c 'TABLE records'",
)
_ROWS_BELOW_MOUNT = ROWS._replace(name="rows below the mount", service="db-below-mount")
_POSTS = Store(
    "posts",
    "wordpress",
    ping=_get("/wp-admin/install.php") + " | grep WordPress",
    write=_in_wordpress('wp_insert_post(["post_title" => "RECORD", "post_status" => "publish"])'),
    read=_get("/?rest_route=/wp/v2/posts"),
)
_UPLOADS = _POSTS._replace(
    name="uploads",
    write=_in_wordpress('wp_upload_bits("RECORD.txt", null, "RECORD", "2020/01")'),
    read=_get("/wp-content/uploads/2020/01/RECORD.txt"),
)
_KEYS = Store(
    "keys",
    "redis",
    ping="redis-cli ping | grep PONG",
    write="redis-cli set RECORD 1",
    read="redis-cli keys RECORD",
)
JOBS = Store(
    "jobs",
    "mq",
    ping="amqp-declare-queue --queue=ping",
    write="amqp-declare-queue --durable --queue=RECORD; seq 20 | amqp-publish --persistent --line-buffered -r RECORD",
    read="rabbitmqctl list_queues name messages >/tmp/queues; awk '$2 == 20' /tmp/queues",
)
TEXTS = Store(
    "texts",
    "notes",
    ping="busybox wget -O - http://127.0.0.1:8000",
    write="""sqlite3 /data/notes.db "INSERT INTO notes (text) VALUES ('RECORD')" """,
    read="sqlite3 /data/notes.db 'SELECT text FROM notes'",
)

POSTGRES = Program("postgres", ("postgres",), (ROWS, _ROWS_BELOW_MOUNT))
WORDPRESS = Program("wordpress", ("mariadb", "wordpress"), (_POSTS, _UPLOADS))
REDIS = Program("redis", (str(_IMAGES / "redis"),), (_KEYS,))
RABBITMQ = Program("rabbitmq", (str(_IMAGES / "rabbitmq"),), (JOBS,))
NOTES = Program("notes", (str(_IMAGES / "notes"),), (TEXTS,))
