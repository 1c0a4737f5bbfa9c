"""Follows docs/guides/logs.md, and then causes the failures that it describes. The tests continue one another."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e.operations.reader import reader_of
from tests.support.fixtures import spoils_fixtures
from tests.support.guides import Reader
from tests.support.lab.cluster import Cluster, accepts, new_hosts
from tests.support.lab.images import EXAMPLES, build_images, load_images
from tests.support.servers.pebble import PROGRAMS
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.programs("sshd", *PROGRAMS), pytest.mark.timeout(1200)]

BASE = str(Path(__file__).with_name("rsyslog-base"))
SHOP = """
services:
  web:
    image: busybox
    init: true
    command: [sh, -c, "echo listening on port 8000; exec sleep 9999"]
    deploy: {placement: {constraints: [node.hostname == w1]}}
"""
DEPLOY = "pyswarm deploy --resolve-image never"


@pytest.fixture(scope="module")
def hosts() -> Iterator[Cluster]:
    build_images(BASE)
    with new_hosts(managers=1, workers=1) as hosts:
        load_images(hosts, {"m1": [BASE]})
        hosts.host("m1").run("docker", "tag", "rsyslog-base", "debian:13-slim")
        hosts.form()
        yield hosts


@pytest.fixture(scope="module")
def reader(hosts: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Reader]:
    """Yield a reader who has followed the guide."""
    with reader_of(hosts, tmp_path_factory.mktemp("logs"), SHOP) as reader:
        reader.replacements |= {"../pyswarm/examples": str(EXAMPLES), "pyswarm deploy": DEPLOY}
        reader.follow("logs", {})
        yield reader


def write(reader: Reader, command: str) -> None:
    """Let the shop's task print the output of `command`."""
    reader.do(f"pyswarm exec shop_web sh -c '{command} >/proc/1/fd/1'")


def stored(reader: Reader, arguments: str = "shop_web") -> list[str]:
    """Return the texts of the lines that `search` finds."""
    output = reader.run(f"pyswarm exec logs_store search {arguments}").stdout.decode()
    return re.findall(r"(?m)^\S+ \S+ \| (.*)", output)


def numbered(word: str, count: int) -> tuple[str, list[str]]:
    """Return a command that prints `count` lines, and these lines."""
    return f'seq {count} | sed "s/^/{word} /"', [f"{word} {number}" for number in range(1, count + 1)]


def wait_until_stored(reader: Reader, lines: list[str]) -> None:
    wait_for(f"the store has {lines[-1][:40]}", lambda: lines[-1] in stored(reader), 120)
    wanted = set(lines)
    assert [line for line in stored(reader) if line in wanted] == lines


def test_collector_listens_only_on_loopback(hosts: Cluster, reader: Reader) -> None:
    for host in hosts.hosts:
        sockets = host.run("ss", "-Hlntu", "sport = 5140 or sport = 5141").stdout.decode()
        assert sorted(line.split()[4] for line in sockets.splitlines()) == ["127.0.0.1:5140", "127.0.0.1:5141"]
        assert not accepts(host.address, 5141)


def test_burst_and_unusual_lines_arrive_whole(reader: Reader) -> None:
    command, lines = numbered("burst", 10_000)
    write(reader, command)
    wait_until_stored(reader, lines)
    assert reader.run("pyswarm logs --raw --grep burst web").stdout.decode().splitlines() == lines
    unusual = ["\tat Größe.java:7", '  {"a": "100%"}', "x" * 16_000]
    write(reader, 'printf "\\tat Größe.java:7\\n  {\\"a\\": \\"100%%\\"}\\n' + unusual[2] + '\\n"')
    wait_until_stored(reader, unusual)


def test_search_selects_by_stack_and_time_and_old_days_expire(reader: Reader) -> None:
    for service, days in (("shop_web", 7), ("blog_web", 7), ("shop_web", 29), ("shop_web", 31)):
        script = f"""
            time="$(date -d "{days} days ago" +%FT%T)"; file="/logs/${{time%T*}}/{service}.log"
            mkdir -p "${{file%/*}}"; echo "$time.5+00:00 task@w1 | {service} {days}" >"$file"; touch -d "$time" "$file"
        """
        reader.do(f"pyswarm exec logs_store sh -c '{script}'")
    assert stored(reader, "'shop_*' 8d 6d") == ["shop_web 7"]
    assert stored(reader, "'*' 8d 169h") == []
    old = "shop_web 40d 1d"
    assert stored(reader, old) == ["shop_web 31", "shop_web 29", "shop_web 7"]
    reader.do("pyswarm service update --force logs_expire")
    wait_for("the oldest day is gone", lambda: stored(reader, old) == ["shop_web 29", "shop_web 7"], 120)
    mistakes = {"shop_web '2 hours'": "invalid time", "shop_web 1d 2d": "is empty", "web": "has: blog_web shop_web"}
    for arguments, error in mistakes.items():
        assert error in reader.do(f"pyswarm exec logs_store search {arguments}", exit_code=1)


def test_lines_wait_for_a_store_that_is_down(reader: Reader) -> None:
    reader.do("pyswarm stop logs store")
    command, lines = numbered("waiting", 1000)
    write(reader, command)
    reader.do("pyswarm start logs store")
    wait_until_stored(reader, lines)


def test_tasks_start_and_write_without_the_collector(reader: Reader) -> None:
    reader.do("pyswarm stop logs")
    reader.do("pyswarm restart web")
    command, lines = numbered("unheard", 50_000)
    write(reader, command)
    reader.repeat(f"pyswarm logs --raw --tail 1 web | grep -x '{lines[-1]}'")
    assert reader.run("pyswarm logs --raw --grep unheard web").stdout.decode().splitlines() == lines
    # The replaced task has the same slot, so only `service logs` counts its lines apart.
    assert reader.do("pyswarm logs --raw --tail 2 web").splitlines() == lines[-2:]
    assert len(reader.do("pyswarm service logs --raw --tail 2 shop_web").splitlines()) == 4
    reader.do("pyswarm start logs")
    write(reader, "echo heard again")
    wait_until_stored(reader, ["heard again"])
    assert lines[0] not in stored(reader)


def test_driver_with_tcp_fails_with_the_right_advice_and_no_output(reader: Reader) -> None:
    driver = "--log-driver syslog --log-opt syslog-address=tcp://127.0.0.1:5140"
    reader.do(f"pyswarm service create --detach --no-resolve-image --name strict {driver} busybox sleep 999")
    reader.repeat("(pyswarm service explain strict || true) | grep 'server is down, start it'")
    explanation = reader.run("pyswarm service explain strict").stdout.decode()
    assert "failed to initialize logging driver" in explanation
    assert "output" not in explanation
    reader.do("pyswarm service rm strict")


@spoils_fixtures
def test_lines_outlive_an_outage_of_the_stores_node_and_then_their_stack_and_node(
    hosts: Cluster, reader: Reader
) -> None:
    m1, w1 = hosts.hosts
    command, lines = numbered("last words", 100)
    (container,) = hosts.containers("w1", label=["com.docker.swarm.service.name=shop_web"])
    m1.poweroff()
    w1.run("docker", "exec", container, "sh", "-c", f"{command} >/proc/1/fd/1")
    hosts.dev("poweron", "m1")
    with reader.laptop.sshd(m1):
        wait_until_stored(reader, lines)
        reader.do("pyswarm stack rm shop")
        w1.poweroff()
        reader.do("pyswarm node rm --force w1")
        found = reader.do("pyswarm exec logs_store search 'shop_*' | grep 'last words'")
        assert reader.do("pyswarm exec logs_store find /logs -name 'rsyslog*'") == "", "the agents' marks are dropped"
    assert re.findall(r"(?m)^\S+ shop_web\.1\.\w+@w1 \| (.*)", found) == lines
