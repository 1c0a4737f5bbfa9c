"""Symbolic links in an image point to a folder of the host. No task reads or changes that folder."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from core.linux.cgroups import Layout, layout
from pyswarm.tools.dev.init import HYBRID_CGROUPS
from tests.e2e.native.bare_runtime import RUNTIMES, busybox_with
from tests.support.lab.cluster import Cluster, new_hosts
from tests.support.lab.native_hosts import CONTAINERS, ended, outcome

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

OUTSIDE = "/srv/host/outside"
MARK = "of-the-host"
FILES = {"passwd": f"{MARK}:x:7:7::/:/bin/sh\n", "group": f"{MARK}:x:7:\n", "hosts": MARK, "folder/file": MARK}
SCRIPT = f"""
cat /etc/hosts /etc/hostname /data/* /up/folder/* /run/secrets/* > /tmp/seen
for file in /data/new /up/folder/new /etc/hosts /etc/resolv.conf new; do echo new >> $file; done
grep -q localhost /tmp/seen && ! grep -q {MARK} /tmp/seen
"""
VOLUME = "--mount=type=volume,target=/data"
CASES = {
    "network-files": (
        {"etc/hosts": "hosts", "etc/resolv.conf": "new", "etc/hostname": "folder", "etc/mtab": "new"},
        (),
    ),
    "etc": ({"etc": ""}, ()),
    "system-folders": ({"dev": "folder", "proc": "folder", "sys": "new", ".dockerenv": "new"}, ()),
    "volume": ({"data": "folder"}, (VOLUME,)),
    "missing-volume": ({"data": "new"}, (VOLUME,)),
    "above-volume": ({"up": ""}, ("--mount=type=volume,target=/up/folder", "--mount=type=volume,target=/up/new")),
    "tmpfs": ({"data": "new"}, ("--mount=type=tmpfs,target=/data",)),
    "secret": ({"run": "folder"}, ("--secret=word",)),
    "working-directory": ({"app": ""}, ("--workdir=/app/new",)),
    "init": ({"sbin": "folder"}, ("--init",)),
}
"""For each case: the links of the image, with their targets in OUTSIDE, and the service's flags."""


@pytest.fixture(scope="module", params=RUNTIMES if layout() is Layout.HYBRID else ["crun"])
def node(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    with new_hosts(1, 0, native=("m1",)) as cluster:
        host = cluster.host("m1")
        if request.param == "runc":
            host.run("mount", "-t", "cgroup2", "cgroup2", str(HYBRID_CGROUPS))
        for name, text in FILES.items():
            host.path(f"{OUTSIDE}/{name}").parent.mkdir(exist_ok=True)
            host.path(f"{OUTSIDE}/{name}").write_text(text)
        cluster.form()
        cluster.pyswarm("m1", "secret", "create", "word", "-", input=b"hidden\n")
        yield cluster
        records = host.path(CONTAINERS).glob("*/container.json")
        assert {json.loads(record.read_text())["runtime"] for record in records} == {request.param}


def content(folder: Path) -> dict[str, str]:
    return {str(path.relative_to(folder)): path.read_text() if path.is_file() else "" for path in folder.rglob("*")}


def run(node: Cluster, name: str, links: dict[str, str], *flags: str) -> tuple[str, int | None, str]:
    """Run a task of an image with these links, check that OUTSIDE is as before, and return its outcome."""
    host, image = node.host("m1"), f"docker.io/library/{name}:latest"
    host.run(*host.image_program(), "import", "--quiet", "-", image, input=busybox_with(links=links))
    flags = ("--detach", "--no-resolve-image", "--restart-condition=none", f"--name={name}", *flags)
    node.pyswarm("m1", "service", "create", *flags, name, "sh", "-c", SCRIPT)
    (task,) = ended(node, name)
    assert content(host.path(OUTSIDE)) == FILES | {"folder": ""}
    return outcome(task)


@pytest.mark.parametrize("start", ["", "../" * 12 + ".."], ids=["absolute", "relative"])
@pytest.mark.parametrize("case", CASES)
def test_links_stay_inside_the_root(node: Cluster, case: str, start: str) -> None:
    links, flags = CASES[case]
    targets = {name: f"{start}{OUTSIDE}/{target}" for name, target in links.items()}
    assert run(node, f"{case}-{len(start)}", targets, *flags) == ("complete", 0, "")


@pytest.mark.parametrize(("file", "flag"), [("passwd", "user"), ("group", "group")])
def test_users_are_not_read_from_the_host(node: Cluster, file: str, flag: str) -> None:
    _, _, error = run(node, file, {f"etc/{file}": f"{OUTSIDE}/{file}"}, f"--{flag}={MARK}")
    assert f"the image has no {flag} {MARK}" in error
