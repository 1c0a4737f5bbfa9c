"""Own certificates, `.test` names and a name from pebble, with curl and Chromium, which verify all certificates."""

import base64
import json
import os
import ssl
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric import rsa
from playwright.async_api import Error

from pyswarm.tools.dev import LabError
from tests.support.data.own_certificates import Files, OwnAuthority
from tests.support.fixtures import spoils_fixtures
from tests.support.lab.cluster import CONFIG, Cluster, new_hosts
from tests.support.lab.routes import compose_backend, curl, wait_for_status
from tests.support.servers.browser import start_browser, trust, visit
from tests.support.servers.pebble import Pebble, run_pebble
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

AUTHORITY = OwnAuthority()
OWN_HOST = "shop.example.com"
ACME_HOST = "public.example.com"
FIRST = AUTHORITY.issue(OWN_HOST, key=rsa.generate_private_key(65537, 2048))
SECOND = AUTHORITY.issue(OWN_HOST)
INTERNAL_URLS = ("https://shop.test/", "https://any.apps.internal/")


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with new_hosts(1, 1) as made:
        made.form()
        yield made


@pytest.fixture(scope="module")
def pebble(cluster: Cluster) -> Iterator[Pebble]:
    with run_pebble(str(CONFIG.subnet[1])) as running:
        running.point(ACME_HOST, cluster.host("w1").address)
        cluster.pyswarm("m1", "router", "update", *running.flags, "--acme-accept-terms")
        yield running


def deploy(cluster: Cluster, folder: Path, files: Files, check: bool = True) -> str:
    """Deploy the stack `shop`, with the two files as certbot leaves them."""
    routes = [{"host": OWN_HOST, "tls": "secret:chain+key"}, {"host": "shop.test"}, {"host": "*.apps.internal"}]
    web = compose_backend(*(route | {"port": 80} for route in (*routes, {"host": ACME_HOST})))
    secrets = {"chain": {"file": "fullchain.pem"}, "key": {"file": "privkey.pem"}}
    (folder / "compose.yml").write_text(json.dumps({"services": {"web": web}, "secrets": secrets}))
    (folder / "fullchain.pem").write_bytes(files.chain)
    (folder / "privkey.pem").write_bytes(files.key)
    flags = ("--resolve-image=never", "-c", str(folder / "compose.yml"))
    return cluster.pyswarm("m1", "stack", "deploy", *flags, "shop", check=check)


@pytest.fixture(scope="module")
def folder(cluster: Cluster, pebble: Pebble, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Deploy the stack, and return its folder, with the roots in `internal.pem`, `own.pem` and `acme.pem`."""
    folder = tmp_path_factory.mktemp("shop")
    (folder / "internal.pem").write_text(cluster.pyswarm("m1", "cert", "root"))
    (folder / "own.pem").write_bytes(AUTHORITY.root)
    (folder / "acme.pem").write_bytes(pebble.root.read_bytes())
    deploy(cluster, folder, FIRST)
    wait_for_all(cluster, folder)
    return folder


def wait_for_all(cluster: Cluster, folder: Path) -> None:
    for host in cluster.hosts:
        wait_for_status(host, f"https://{OWN_HOST}/", ca=folder / "own.pem")
        wait_for_status(host, f"https://{ACME_HOST}/", ca=folder / "acme.pem")
        for url in INTERNAL_URLS:
            wait_for_status(host, url, ca=folder / "internal.pem")


def leaf_for(cluster: Cluster, name: str) -> bytes:
    """Return the certificate that clients get, in PEM."""
    command = ["openssl", "s_client", "-connect", f"{cluster.host('w1').address}:443", "-servername", name]
    output = subprocess.run(command, input="", capture_output=True, text=True, check=True).stdout
    return output[output.index(ssl.PEM_HEADER) : output.index(ssl.PEM_FOOTER) + len(ssl.PEM_FOOTER) + 1].encode()


def test_each_name_verifies_only_with_its_root(cluster: Cluster, folder: Path) -> None:
    node = cluster.host("w1")
    assert curl(node, f"https://{OWN_HOST}/", ca=folder / "own.pem").json["service"] == "shop_web"
    assert "issuer" in curl(node, f"https://{OWN_HOST}/", ca=folder / "internal.pem").error
    assert "issuer" in curl(node, INTERNAL_URLS[0], ca=folder / "own.pem").error
    assert cluster.pyswarm("m1", "cert", "root") == (folder / "internal.pem").read_text()


@pytest.mark.programs("certutil")
async def test_browser_accepts_the_names_once_it_trusts_the_roots(
    cluster: Cluster, folder: Path, tmp_path: Path
) -> None:
    flags = ("--no-proxy-server", f"--host-resolver-rules=MAP * {cluster.host('w1').address}")
    environment = {"PATH": os.environ["PATH"], "HOME": str(tmp_path)}
    async with start_browser(*flags, environment=environment) as browser, visit(browser) as opened:
        with pytest.raises(Error, match="ERR_CERT_AUTHORITY_INVALID"):
            await opened.page.goto(INTERNAL_URLS[0])
    trust(tmp_path, *(folder / f"{name}.pem" for name in ("internal", "own", "acme")))
    async with start_browser(*flags, environment=environment) as browser, visit(browser) as opened:
        for url in (*INTERNAL_URLS, f"https://{OWN_HOST}/", f"https://{ACME_HOST}/"):
            response = await opened.page.goto(url.replace("https:", "http:"))
            assert (response.url, (await response.json())["service"]) == (url, "shop_web")


def test_wrong_key_changes_nothing_and_new_certificates_restart_nothing(cluster: Cluster, folder: Path) -> None:
    def state() -> object:
        return cluster.api("m1").get("/secrets"), cluster.api("m1").get("/services/shop_web")["Version"]

    def tasks() -> set[str]:
        return {task["ID"] for name in ("shop_web", "pyswarm-router") for task in cluster.running(name)}

    before, running, internal = state(), tasks(), leaf_for(cluster, "shop.test")
    assert "does not match the certificate" in deploy(cluster, folder, SECOND._replace(key=FIRST.key), check=False)
    assert (state(), leaf_for(cluster, OWN_HOST)) == (before, FIRST.leaf)
    deploy(cluster, folder, SECOND)
    wait_for("the own certificate is replaced", lambda: leaf_for(cluster, OWN_HOST) == SECOND.leaf)
    cluster.pyswarm("m1", "cert", "renew", "shop.test")
    wait_for("the internal certificate is replaced", lambda: leaf_for(cluster, "shop.test") != internal)
    wait_for_all(cluster, folder)
    assert tasks() == running


@pytest.mark.parametrize("host", ["shop.test", "taken.apps.internal"])
def test_host_of_another_stack_is_refused(cluster: Cluster, folder: Path, tmp_path: Path, host: str) -> None:
    web = compose_backend({"host": host, "path": "/other", "port": 80})
    (tmp_path / "compose.yml").write_text(json.dumps({"services": {"web": web}}))
    flags = ("--resolve-image=never", "-c", str(tmp_path / "compose.yml"))
    with pytest.raises(LabError, match=r"belongs to .*shop"):
        cluster.pyswarm("m1", "stack", "deploy", *flags, "other")
    assert "other" not in cluster.pyswarm("m1", "service", "ls") + cluster.pyswarm("m1", "network", "ls")
    response = curl(cluster.host("w1"), f"https://{host}/other", ca=folder / "internal.pem")
    assert response.json["service"] == "shop_web"


def test_no_private_key_is_in_a_response_of_the_api(cluster: Cluster, folder: Path) -> None:
    api = cluster.api("m1")
    paths = ("/pyswarm/router", "/pyswarm/routes", "/pyswarm/certificates", "/secrets", "/services", "/tasks", "/nodes")
    text = json.dumps([api.get(path) for path in (*paths, "/swarm", "/info")])
    assert api.get("/pyswarm/router")["ACMEAccount"]["URL"]
    assert "BEGIN CERTIFICATE" in text
    assert "PRIVATE KEY" not in text
    in_base64 = [base64.b64encode(f"-----BEGIN {kind}PRIVATE".encode()).decode()[:24] for kind in ("", "EC ", "RSA ")]
    assert [start for start in in_base64 if start in text] == []


def test_no_private_key_is_in_a_log_or_in_a_file_that_users_can_read(cluster: Cluster, folder: Path) -> None:
    assert b"PRIVATE KEY" not in cluster.host("m1").run("sh", "-c", "pyswarm service logs pyswarm-router 2>&1").stdout
    grep = ("grep", "-rls", "-D", "skip", "/var/lib/pyswarm", "/run", "/var/log")
    any_key = "--regexp=BEGIN [A-Z ]*PRIVATE KEY"
    own_keys = [f"--regexp={files.key.splitlines()[2].decode()}" for files in (FIRST, SECOND)]
    as_nobody = ("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups")
    for host in cluster.hosts:
        assert b"placeholder.pem" in host.run(*grep, any_key, check=False).stdout, "root searches the router's folder"
        if host.name == "w1":
            assert not host.run(*grep, *own_keys, check=False).stdout, "only HAProxy's memory has the key"
        assert not host.run(*as_nobody, *grep, *own_keys, any_key, check=False).stdout
        logs = [*host.disk.glob("*.log"), *host.path("/var/log").glob("pyswarm*")]
        assert any(b"this manager leads" in log.read_bytes() for log in logs) == (host.name == "m1")
        assert [log for log in logs if b"PRIVATE KEY" in log.read_bytes()] == []


@spoils_fixtures
def test_backup_restores_certificates_and_keys(cluster: Cluster, folder: Path, pebble: Pebble) -> None:
    flags, passphrase = ("--passphrase-file", "-", str(folder / "backup")), b"a long enough passphrase\n"
    leaves = {name: leaf_for(cluster, name) for name in ("shop.test", ACME_HOST, OWN_HOST)}
    cluster.pyswarm("m1", "backup", *flags, input=passphrase)
    assert b"PRIVATE KEY" not in (folder / "backup").read_bytes()
    cluster.pyswarm("m1", "leave", "--force")
    cluster.pyswarm("m1", "restore", "--advertise-addr", "eth0", *flags, input=passphrase)
    cluster.pyswarm("w1", "leave", "--force")
    cluster.join("w1", "worker")
    wait_for_all(cluster, folder)
    assert ({name: leaf_for(cluster, name) for name in leaves}, pebble.orders) == (leaves, 1)
    cluster.pyswarm("m1", "cert", "renew", "shop.test", ACME_HOST)
    wait_for("the restored root signs", lambda: leaf_for(cluster, "shop.test") != leaves["shop.test"])
    wait_for("the restored account orders", lambda: leaf_for(cluster, ACME_HOST) != leaves[ACME_HOST])
    assert pebble.log.count("accounts in memory") == 1
    wait_for_all(cluster, folder)
