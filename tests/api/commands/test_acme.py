"""The ACME flags and the question for consent. The cluster in memory has no issuer, so it contacts no authority."""

import pytest

from core.model import AcmeSettings, Service
from core.settings.acme import LETS_ENCRYPT_TERMS, has_consent
from manager.routing.settings import router_of
from tests.support.servers.pebble import server_certificate
from tests.support.waiting import eventually

PRIVATE = "https://ca.example.com/dir"


def settings_of(cluster) -> AcmeSettings:
    return router_of(cluster.store).spec.acme


async def test_flags_set_the_settings_and_another_directory_needs_new_consent(pyswarm, cluster, tmp_path):
    root = server_certificate("127.0.0.1")[0].decode()
    (tmp_path / "root.pem").write_text(f"# Főtanúsítvány\n{root}", "utf-8-sig", newline="\r\n")
    await pyswarm(
        *("router", "update", f"--acme-directory={PRIVATE}", "--acme-accept-terms", f"--acme-ca={tmp_path}/root.pem"),
        *("--acme-email=a@example.com", "--acme-eab-key-id=id", "--acme-eab-secret=eab", "--no-acme-dns-check"),
        *("--acme-dns-image=dns", "--acme-dns-command=sh 'a b'", "--acme-dns-secret=one", "--acme-dns-secret=two"),
        *("--acme-dns-env=A=1,2", "--acme-dns-name=*.lan", "--acme-resolver=[::1]:54", "--acme-public-address=::2"),
    )
    first = settings_of(cluster)
    assert first.ca.endswith(root)
    assert first == AcmeSettings(
        *(PRIVATE, "a@example.com", PRIVATE, first.ca, "id", "eab", True),
        *("dns", ("sh", "a b"), ("one", "two"), ("A=1,2",), ("*.lan",), ("[::1]:54",), ("::2",)),
    )
    assert "Terms: accepted" in (await pyswarm("router", "inspect", "--pretty")).lines
    changed = await pyswarm("router", "update", "--acme-directory=", "--acme-dns-secret=none")
    assert f"until you accept the terms of Let's Encrypt ({LETS_ENCRYPT_TERMS})" in changed.stdout
    second = settings_of(cluster)
    assert (has_consent(second), second.ca, second.eab_secret, second.dns_secrets) == (False, "", "", ())
    assert second.email == first.email


async def test_a_file_without_a_certificate_changes_nothing(pyswarm, cluster, tmp_path):
    (tmp_path / "empty").touch()
    refused = await pyswarm.run("router", "update", "--acme-accept-terms", f"--acme-ca={tmp_path}/empty")
    assert "give a file in PEM" in refused.stderr
    assert settings_of(cluster) == AcmeSettings()


@pytest.mark.parametrize(("command", "answer"), [("create", "n"), ("update", "y"), ("deploy", "y")])
async def test_a_terminal_asks_for_consent_until_it_is_given(pyswarm, cluster, tmp_path, command, answer):
    (tmp_path / "stack.yml").write_text("services: {web: {image: nginx, x-routes: ['shop.example.com:80']}}")
    await pyswarm("service", "create", "-d", "--no-resolve-image", "--name=web", "nginx")
    arguments = {
        "create": ("service", "create", "-d", "--no-resolve-image", "--route=shop.example.com:80", "nginx"),
        "update": ("service", "update", "-d", "--route-add=shop.example.com:80", "web"),
        "deploy": ("stack", "deploy", "-d", "--resolve-image=never", f"-c={tmp_path}/stack.yml", "shop"),
    }
    async with pyswarm.on_a_terminal(*arguments[command]) as terminal:
        await terminal.shows(f"({LETS_ENCRYPT_TERMS})? [y/N]")
        terminal.press(f"{answer}\n".encode())
        await eventually("the route exists", lambda: cluster.store.find(Service, "host", "shop.example.com"))
    assert has_consent(settings_of(cluster)) == (answer == "y")
    if answer == "y":
        async with pyswarm.on_a_terminal("service", "update", "-d", "--route-add=b.example.com:80", "web"):
            await eventually("no question delays it", lambda: cluster.store.find(Service, "host", "b.example.com"))
