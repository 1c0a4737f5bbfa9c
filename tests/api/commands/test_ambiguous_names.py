"""Commands warn about a DNS name that belongs to several services."""

from pathlib import Path

import pytest

from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.memory.memory_cluster import MemoryCluster

STACK = """
services:
  db: {image: busybox, networks: [default, shared]}
  app: {image: busybox, networks: [default, %s]}
networks:
  shared: {external: true}
  other: {external: true}
"""
SHARED = (
    "WARNING: the name db is ambiguous in network shared: it belongs to aa_db, zz_db. A stack finds its own service "
    "first; other clients reach any of them. Use a name that only one of them has, or separate networks"
)


@pytest.fixture
async def file(cluster: MemoryCluster, pyswarm: PyswarmCli, tmp_path: Path) -> Path:
    """Deploy the stack `aa`, and return its file."""
    for name in ("shared", "other"):
        await warnings(pyswarm, f"network create {name}")
    path = tmp_path / "stack.yml"
    path.write_text(STACK.replace(", %s", ""))
    assert await warnings(pyswarm, f"stack deploy -d --resolve-image never -c {path} aa") == []
    return path


async def warnings(pyswarm: PyswarmCli, command: str, exit_code: int = 0) -> list[str]:
    result = await pyswarm.run(*command.split())
    assert result.exit == exit_code, result.stderr
    return [line for line in (result.stdout + result.stderr).splitlines() if "ambiguous" in line]


async def create(pyswarm: PyswarmCli, name: str, flags: str) -> list[str]:
    return await warnings(pyswarm, f"service create -d --no-resolve-image --name {name} {flags} busybox")


async def test_plan_and_each_deployment_warn_once(pyswarm: PyswarmCli, file: Path) -> None:
    assert await warnings(pyswarm, f"stack plan -c {file} zz", exit_code=2) == [SHARED]
    for _ in range(2):
        assert await warnings(pyswarm, f"stack deploy -d --resolve-image never -c {file} zz") == [SHARED]


async def test_client_outside_the_stacks_is_warned(pyswarm: PyswarmCli, file: Path) -> None:
    assert await create(pyswarm, "early", "--network shared") == []
    await warnings(pyswarm, f"stack deploy -d --resolve-image never -c {file} zz")
    (explained,) = await warnings(pyswarm, "service explain early")
    assert SHARED.removeprefix("WARNING: ") in explained
    assert await create(pyswarm, "late", "--network shared --dry-run") == [SHARED]
    assert await create(pyswarm, "late", "--network shared") == [SHARED]
    assert await create(pyswarm, "elsewhere", "--network other") == []
    assert await warnings(pyswarm, "service update -d --network-add shared elsewhere") == [SHARED]


async def test_client_that_finds_its_own_stack_is_not_warned(pyswarm: PyswarmCli, file: Path) -> None:
    await create(pyswarm, "foreign", "--network name=other,alias=db")
    changed = file.with_name("changed.yml")
    changed.write_text(STACK % "other")
    assert await warnings(pyswarm, f"stack deploy -d --resolve-image never -c {changed} aa") == []
    assert await warnings(pyswarm, "service explain aa_app") == []


async def test_name_in_two_networks_of_a_client_is_ambiguous(pyswarm: PyswarmCli, file: Path) -> None:
    await create(pyswarm, "foreign", "--network name=other,alias=DB")
    assert await create(pyswarm, "client", "--network shared --network other") == [
        "WARNING: the name db is ambiguous for client: it belongs to foreign in network other; aa_db in network "
        "shared. Only one network answers. Add the network to the name, as in db.other"
    ]


async def test_hostname_is_a_name_too(pyswarm: PyswarmCli, file: Path) -> None:
    (warning,) = await create(pyswarm, "host", "--network shared --hostname db")
    assert "it belongs to aa_db, host." in warning


async def test_number_of_warnings_is_limited(pyswarm: PyswarmCli, file: Path) -> None:
    flags = "--network name=other," + ",".join(f"alias=a{number}" for number in range(8))
    await create(pyswarm, "one", flags)
    *first, last = await create(pyswarm, "two", flags)
    assert (len(first), last) == (5, "WARNING: the networks of two have 3 more ambiguous names")
    assert "it belongs to one, two. Clients reach any of them" in first[0]
