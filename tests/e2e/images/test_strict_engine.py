"""Builds and the router work with an engine that accepts no plain HTTP from loopback."""

import json
import os
import shutil
from pathlib import Path
from unittest.mock import patch

import pytest

from pyswarm.tools.dev.host import OTHER_ENGINE, Host
from tests.support.lab.cluster import new_hosts
from tests.support.lab.routes import curl
from tests.support.lab.shop import HOST, Shop
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(900)]

DOCKERFILE = 'FROM busybox\nCOPY index.html /www/\nCMD ["httpd", "-f", "-p", "80", "-h", "/www"]\n'
LOOPBACK = b"127.0.0.0/8"


def restart_with_strict_engine(host: Host, folder: Path) -> None:
    """List no insecure registry. Engines before 29.10 add loopback in any case, so use a copy with another range."""
    settings = host.path("/etc/docker/daemon.json")
    earlier = json.loads(settings.read_text()) if settings.exists() else {}
    settings.write_text(json.dumps(earlier | {"insecure-registries": []}))
    program = folder / "usr/sbin/dockerd"
    program.parent.mkdir(parents=True)
    program.write_bytes(Path(shutil.which("dockerd")).read_bytes().replace(LOOPBACK, b"240.0.0.0/8"))
    program.chmod(0o755)
    host.poweroff()
    with patch.dict(os.environ, {OTHER_ENGINE: os.environ.get(OTHER_ENGINE, str(folder))}):
        host.boot()
    host.wait_for_engine()
    assert LOOPBACK not in host.run("docker", "info").stdout


def visit(host: Host) -> str:
    return curl(host, f"http://{HOST}/", "--compressed").body


def test_built_image_and_router_start(tmp_path: Path) -> None:
    project = tmp_path / "project"
    project.mkdir()
    (project / "Dockerfile").write_text(DOCKERFILE)
    with new_hosts(managers=1, workers=0) as cluster:
        host, shop = cluster.host("m1"), Shop(cluster, project)
        restart_with_strict_engine(host, tmp_path / "engine")
        cluster.start_daemons("m1")
        cluster.form()
        for builder in ("client", "node"):
            (project / "index.html").write_text(builder)
            web = {"build": ".", "init": True, "x-routes": [{"host": HOST, "port": 80, "tls": "off", "compress": True}]}
            shop.deploy({"web": web}, f"--builder={builder}")
            wait_for("the new page is served", lambda page=builder: visit(host) == page)
