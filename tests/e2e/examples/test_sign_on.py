"""Follows docs/guides/sign-on.md with oauth2-proxy and django-oidc-provider, and checks what the page promises."""

import asyncio
import json
import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.e2e.examples.one_server import MACHINE, reader_of
from tests.e2e.gallery.shop_visits import visits
from tests.support.guides import Reader
from tests.support.lab.cluster import Cluster, new_hosts
from tests.support.lab.images import EXAMPLES, build_images, load_images
from tests.support.servers.oidc import CLIENT_ID, CLIENT_SECRET, provider
from tests.support.servers.pebble import PROGRAMS, run_pebble

pytestmark = [
    *(pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)),
    pytest.mark.programs(*PROGRAMS, "micromamba", "sshd"),
]

DOMAIN = "wiki.example.com"
URL = f"https://{DOMAIN}/"
ANA, BEN = "ana@example.com", "ben@example.com"
CLAIMS = (f"-H 'X-Forwarded-Email: {BEN}'", f"-H 'X_Forwarded_Email: {BEN}'")
"""A CGI program gets both spellings in one variable."""
BROKEN = """#!/bin/sh
[ -z "$HTTP_X_FORWARDED_EMAIL" ] || printf 'Status: 500 Broken\\r\\n'
printf 'Content-Type: text/plain\\r\\n\\r\\nBroken\\n'
"""
"""A version that fails only for users, so that it passes the readiness check."""


class Page(NamedTuple):
    status: int
    url: str
    text: str


class Browser:
    """Keeps cookies, follows redirects, and fills in the provider's form."""

    def __init__(self, reader: Reader, email: str) -> None:
        self._reader = reader
        self._email = email
        self._cookies = reader.laptop.folder / f"{email}.cookies"

    def sign_in(self) -> Page:
        flags = f"--location --cookie-jar {self._cookies}"
        form = self.open(flags)
        assert "<form" in form.text, form
        return self.open(f"{flags} --data-urlencode email={self._email}", form.url)

    def open(self, flags: str = "", url: str = URL) -> Page:
        """Request the page. Without flags, follow no redirect, so that the provider cannot renew the session."""
        command = f"curl -s -m 20 -w '\\n%{{http_code}} %{{url_effective}}' --cookie {self._cookies} {flags} '{url}'"
        text, _, last = self._reader.run(command).stdout.decode().rpartition("\n")
        status, final_url = last.split()
        return Page(int(status), final_url, text.strip())

    def is_greeted(self) -> bool:
        return self.open().text.endswith(f", {self._email}")


@contextmanager
def running_provider() -> Iterator[str]:
    """Yield the issuer of a provider that knows the wiki."""
    with asyncio.Runner() as runner:
        context = provider(MACHINE)
        running = runner.run(context.__aenter__())
        try:
            running.register(f"{URL}oauth2/callback")
            yield running.issuer
        finally:
            runner.run(context.__aexit__(None, None, None))


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    build_images("oauth2-proxy")
    with new_hosts(1, 0) as cluster:
        load_images(cluster, {"m1": ["oauth2-proxy"]})
        cluster.form()
        yield cluster


@pytest.fixture
def reader(cluster: Cluster, tmp_path: Path) -> Iterator[Reader]:
    with (
        run_pebble(MACHINE) as pebble,
        running_provider() as issuer,
        reader_of(cluster, pebble, tmp_path, DOMAIN) as reader,
    ):
        pebble.point(DOMAIN, cluster.host("m1").address)
        cluster.pyswarm("m1", "router", "update", "--acme-accept-terms", *pebble.flags)
        reader.shop = Path(shutil.copytree(EXAMPLES / "sign-on", reader.laptop.folder / "wiki"))
        (reader.laptop.folder / "client-secret.txt").write_text(f"{CLIENT_SECRET}\n")
        reader.replacements |= {
            "https://id.example.com": issuer,
            "wiki-client": f"{CLIENT_ID}\nPROXY_IMAGE=oauth2-proxy",
            "pyswarm deploy\n": "pyswarm deploy --resolve-image never\n",
        }
        yield reader


def check_only_listed_users_enter(reader: Reader, ana: Browser, ben: Browser) -> None:
    assert ana.sign_in() == Page(200, URL, f"Hello, {ANA}")
    assert ben.sign_in() == Page(200, URL, f"Hello, {BEN}")
    anonymous, unlisted = Browser(reader, "anonymous"), Browser(reader, "eve@example.com")
    assert unlisted.sign_in().status == 403
    for flags in ("", *CLAIMS):
        for page in (anonymous.open(flags), unlisted.open(flags)):
            assert (page.status, "Hello" in page.text) == (302, False)
        assert ana.open(flags).text == f"Hello, {ANA}"


def check_no_other_way_in(cluster: Cluster) -> None:
    """Let a task of another stack, with a route of its own, connect to each address of the application."""
    m1 = cluster.host("m1")
    assert not cluster.api("m1").get("/services/wiki_app")["Endpoint"].get("Ports")
    other = {"image": "busybox", "command": "httpd -f -p 80", "init": True, "x-routes": ["other.test:80"]}
    file = json.dumps({"services": {"web": other}}).encode()
    cluster.pyswarm("m1", "stack", "deploy", "--resolve-image=never", "-c-", "other", input=file)
    interfaces = cluster.pyswarm("m1", "exec", "wiki_app", "ip", "-4", "-o", "address", "show", "scope", "global")
    addresses = re.findall(r"inet ([\d.]+)", interfaces)
    assert addresses

    def connects(service: str, address: str) -> bool:
        command = ("pyswarm", "exec", service, "nc", "-w", "2", address, "8000", "-e", "true")
        return m1.run(*command, check=False).returncode == 0

    assert [address for address in addresses if connects("wiki_app", address)] == addresses
    assert [address for address in (*addresses, m1.address) if connects("other_web", address)] == []
    cluster.pyswarm("m1", "stack", "rm", "other")


def check_secrets_stay_secret(reader: Reader) -> None:
    shown = reader.run("pyswarm service inspect wiki_proxy; pyswarm service logs wiki_proxy").stdout.decode()
    assert (ANA in shown, CLIENT_SECRET in shown) == (True, False)


def check_watch_sees_only_users(reader: Reader, ana: Browser) -> None:
    program, deploy = reader.shop / "app/www/cgi-bin/index.cgi", "pyswarm deploy --resolve-image never"
    good = program.read_text()
    program.write_text(BROKEN)
    with visits(ana.is_greeted):
        assert re.search(r"GET /: \d+ of \d+ failed", reader.do(deploy, exit_code=1))
    anonymous = Browser(reader, "anonymous")
    with visits(lambda: anonymous.open().status == 302):
        # The page is listed as worse only if the release starts before the redirects have lasted a few seconds.
        assert re.search(r"\d+ requests on 1 path, (none worse|1 worse\s+GET /: (\d+) of \2 got a)", reader.do(deploy))
    assert ana.open().status == 500
    program.write_text(good)
    reader.do(deploy)


def test_guide_works_as_written(cluster: Cluster, reader: Reader) -> None:
    ana, ben = Browser(reader, ANA), Browser(reader, BEN)
    reader.follow("sign-on", {}, sections=("1.", "2."))
    check_only_listed_users_enter(reader, ana, ben)
    check_no_other_way_in(cluster)
    check_secrets_stay_secret(reader)

    with visits(ana.is_greeted) as results:
        reader.follow("sign-on", {}, sections=("3.",))
    assert (all(results), ana.open().text) == (True, f"Welcome, {ANA}")
    check_watch_sees_only_users(reader, ana)

    assert ben.is_greeted()
    with visits(ana.is_greeted) as results:
        reader.follow("sign-on", {}, sections=("4.",))
    assert (all(results), ben.is_greeted()) == (True, False)

    reader.follow("sign-on", {}, sections=("5.",))
    assert {ana.open().status for _ in range(10)} == {302}
