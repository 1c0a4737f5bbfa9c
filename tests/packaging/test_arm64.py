"""An emulated arm64 machine gets the Debian package through SSH, and joins an amd64 manager of the lab."""

import shutil
import subprocess
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from pyswarm.common.socket_path import DEFAULT_SOCKET
from pyswarm.daemon.launch import LOG
from tests.support.lab.cluster import Cluster, new_hosts
from tests.support.system.arm64_machine import ADDRESS, NAME, SLOW, SLOW_DAEMON, arm64_busybox, arm64_machine
from tests.support.system.debian_machine import build_package
from tests.support.system.qemu import emulated
from tests.support.system.ssh import Laptop
from tests.support.waiting import wait_for

pytestmark = [
    *(pytest.mark.lab, pytest.mark.nightly, pytest.mark.alone, emulated),
    pytest.mark.programs("mmdebstrap", "ssh", "curl", "haproxy"),
]

_DOCKERFILE = """
FROM scratch
ARG TARGETARCH
COPY $TARGETARCH/ /bin/
CMD ["sh", "-c", "mkdir /www && uname -m >/www/index.html && exec httpd -f -h /www"]
"""
"""Has no RUN, so an engine needs no emulator to build it for another architecture."""
_PROGRAMS = ("sh", "mkdir", "uname", "httpd", "wget", "grep", "cat", "unshare")
_COMPOSE = """
services:
  arm:
    build: {context: ., platforms: [linux/amd64, linux/arm64]}
    init: true
    ports: ["8080:80"]
    x-routes: [{host: arm.test, tls: internal}]
    deploy: {placement: {constraints: [node.platform.arch==aarch64]}}
  amd:
    build: {context: ., platforms: [linux/amd64, linux/arm64]}
    init: true
    ports: ["8081:80"]
    x-routes: [{host: amd.test, tls: internal}]
    deploy: {placement: {constraints: [node.platform.arch==x86_64]}}
"""


@dataclass(frozen=True)
class MixedCluster:
    lab: Cluster
    laptop: Laptop

    @property
    def addresses(self) -> tuple[str, str]:
        return ADDRESS, self.lab.hosts[0].address

    def pyswarm(self, *arguments: str) -> str:
        socket = self.lab.host("m1").path(DEFAULT_SOCKET)
        result = self.laptop.pyswarm("--host", f"unix://{socket}", *arguments, cwd=self.laptop.folder)
        print(time.strftime("%X"), *arguments, f"\n{result.stderr}{result.stdout}")
        return result.stdout.strip()

    def deploy(self) -> None:
        folder = self.laptop.folder / "project"
        for architecture, busybox in (("amd64", shutil.which("busybox")), ("arm64", arm64_busybox())):
            (folder / architecture).mkdir(parents=True)
            shutil.copy(busybox, folder / architecture)
            for name in _PROGRAMS:
                (folder / architecture / name).symlink_to("busybox")
        (folder / "Dockerfile").write_text(_DOCKERFILE)
        (folder / "compose.yml").write_text(_COMPOSE)
        flags = ("--builder=node", "--resolve-image=never", f"--timeout={SLOW}s")
        self.pyswarm("stack", "deploy", *flags, "-c", str(folder / "compose.yml"), "both")


@pytest.fixture(scope="module")
def package() -> Path:
    return build_package("arm64")


@pytest.fixture(scope="module", params=["native", "docker"])
def mixed(request: pytest.FixtureRequest, package: Path, tmp_path_factory) -> Iterator[MixedCluster]:
    """Yield a cluster with the stack. The parameter is the executor of the arm64 worker."""
    laptop = Laptop(tmp_path_factory.mktemp("arm64"))
    with new_hosts(1, 0) as lab, arm64_machine(laptop, has_engine=request.param == "docker"):
        lab.host("m1").run("sh", "-c", f"setsid {SLOW_DAEMON} </dev/null >>{LOG} 2>&1 &")
        wait_for("the daemon of m1 answers", lab.api("m1").is_up)
        lab.form()
        cluster = MixedCluster(lab, laptop)
        cluster.pyswarm("node", "add", "--package", str(package), "--executor", request.param, f"root@{NAME}")
        cluster.deploy()
        yield cluster


def page_at(address: str, url: str) -> str:
    """Request `url` from the node with this address until it has a page, and return the page."""
    curl = ["curl", "-fsk", "--noproxy", "*", "--max-time", "60", "--connect-to", f"::{address}:", url]
    page = wait_for(f"{address} serves {url}", lambda: subprocess.run(curl, capture_output=True).stdout, SLOW)
    return page.decode().strip()


def test_published_ports_reach_each_architecture_through_each_node(mixed: MixedCluster) -> None:
    for address in mixed.addresses:
        assert page_at(address, f"http://{address}:8080") == "aarch64"
        assert page_at(address, f"http://{address}:8081") == "x86_64"


def test_routes_reach_each_architecture_through_each_node(mixed: MixedCluster) -> None:
    for address in mixed.addresses:
        assert page_at(address, "https://arm.test") == "aarch64"
        assert page_at(address, "https://amd.test") == "x86_64"


def test_tasks_reach_each_other_by_name_over_the_overlay_network(mixed: MixedCluster) -> None:
    assert mixed.pyswarm("exec", "both_arm", "wget", "-qO-", "http://amd") == "x86_64"
    assert mixed.pyswarm("exec", "both_amd", "wget", "-qO-", "http://arm") == "aarch64"


def test_seccomp_filter_denies_new_namespaces(mixed: MixedCluster) -> None:
    script = "grep Seccomp: /proc/self/status; unshare -U uname 2>&1 || :"
    mode, attempt = mixed.pyswarm("exec", "both_arm", "sh", "-c", script).splitlines()
    assert mode.split() == ["Seccomp:", "2"]
    assert "Operation not permitted" in attempt
