"""--with-registry-auth: credentials that `docker login` has stored."""

import base64
import json
from pathlib import Path

import pytest

from core.errors import FailedPrecondition
from pyswarm.client.connection import Client
from pyswarm.client.registry_auth import auth_headers, headers_to_store

HUB = "https://index.docker.io/v1/"


@pytest.fixture
def config(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    monkeypatch.delenv("DOCKER_AUTH_CONFIG", raising=False)
    return tmp_path / "config.json"


def entry(user: str, password: str) -> dict[str, str]:
    return {"auth": base64.b64encode(f"{user}:{password}".encode()).decode()}


def sent(image: str) -> dict[str, str]:
    return json.loads(base64.urlsafe_b64decode(auth_headers(image)["X-Registry-Auth"]))


@pytest.mark.parametrize("image", ["busybox", "library/busybox:1", "docker.io/library/busybox", "alice/app"])
def test_image_without_a_host_uses_docker_hub_credentials(config, image):
    config.write_text(json.dumps({"auths": {HUB: entry("alice", "a:b")}}))
    assert sent(image) == {"serveraddress": HUB, "username": "alice", "password": "a:b"}


@pytest.mark.parametrize("host", ["registry.example.com", "localhost", "localhost:5000", "10.0.0.1:5000"])
def test_image_with_a_host_uses_the_credentials_of_that_host(config, host):
    config.write_text(json.dumps({"auths": {HUB: entry("x", "x"), host: entry("bob", "p")}}))
    assert sent(f"{host}/team/app:1") == {"serveraddress": host, "username": "bob", "password": "p"}


@pytest.mark.parametrize(
    "saved",
    [
        {"auths": {"r.test": {"username": "bob", "password": "p"}}},
        {"auths": {"r.test": entry("bob", "p")}, "credsStore": "absent", "credHelpers": {"r.test": ""}},
    ],
)
def test_other_forms_of_a_login_that_docker_reads(config, saved):
    config.write_text(json.dumps(saved))
    assert sent("r.test/app") == {"serveraddress": "r.test", "username": "bob", "password": "p"}


def test_variable_takes_precedence_for_its_own_registries(config, monkeypatch):
    config.write_text(json.dumps({"auths": {"r.test": entry("file", "p"), "other.test": entry("file", "p")}}))
    monkeypatch.setenv("DOCKER_AUTH_CONFIG", json.dumps({"auths": {"r.test": entry("variable", "p")}}))
    assert sent("r.test/app")["username"] == "variable"
    assert sent("other.test/app")["username"] == "file"


@pytest.mark.parametrize("text", ["hunter2", '["hunter2"]', '{"auths": {"r.test": {"auth": "hunter2"}}}'])
def test_malformed_variable_is_a_warning_without_its_text(config, monkeypatch, text):
    config.write_text(json.dumps({"auths": {"r.test": entry("file", "p")}}))
    monkeypatch.setenv("DOCKER_AUTH_CONFIG", text)
    warnings = []
    headers = headers_to_store(Client("unix:///absent"), "r.test/app", warnings.append)
    assert json.loads(base64.urlsafe_b64decode(headers["X-Registry-Auth"]))["username"] == "file"
    (warning,) = warnings
    assert "DOCKER_AUTH_CONFIG is not used" in warning
    assert "hunter2" not in warning


@pytest.mark.parametrize("key", ["https://{}/v1/", "http://{}", "https://{}", "{}/v2/"])
@pytest.mark.parametrize("host", ["registry.example.com", "registry.example.com:5000"])
def test_entry_with_a_url_matches_its_host(config, key, host):
    others = {HUB: entry("x", "x"), "https://other.example.com/v1/": entry("y", "y")}
    config.write_text(json.dumps({"auths": {**others, key.format(host): entry("bob", "p")}}))
    assert sent(f"{host}/app") == {"serveraddress": host, "username": "bob", "password": "p"}
    assert sent("registry.example.com:1/app") == {}


def test_entry_with_a_plain_host_has_priority_over_a_url(config):
    config.write_text(
        json.dumps({"auths": {"https://h.example/v1/": entry("old", "o"), "h.example": entry("new", "n")}})
    )
    assert sent("h.example/app")["username"] == "new"


def test_empty_credentials_are_sent_if_there_is_no_login(config):
    assert auth_headers("busybox") == {"X-Registry-Auth": "e30="}
    for empty in ("{}", "", "\n"):
        config.write_text(empty)
        assert auth_headers("busybox") == {"X-Registry-Auth": "e30="}


def test_credentials_are_read_from_a_credential_helper(config, tmp_path, monkeypatch):
    helper = tmp_path / "docker-credential-vault"
    helper.write_text('#!/bin/sh\n[ "$(cat)" = known:5000 ] || exit 1\necho \'{"Username": "eve", "Secret": "s"}\'\n')
    helper.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:/bin:/usr/bin")
    config.write_text(json.dumps({"credsStore": "vault"}))
    assert sent("known:5000/app") == {"serveraddress": "known:5000", "username": "eve", "password": "s"}
    assert sent("busybox") == {}
    config.write_text(json.dumps({"credHelpers": {"known:5000": "nowhere"}}))
    with pytest.raises(FailedPrecondition, match="docker-credential-nowhere cannot be run"):
        auth_headers("known:5000/app")


@pytest.mark.parametrize("text", ["no JSON", '{"auths": {"h:1": {"auth": "no base64"}}}', '{"auths": 1}'])
def test_errors_reveal_no_credentials(config, text):
    config.write_text(text)
    with pytest.raises(FailedPrecondition) as refused:
        auth_headers("h:1/app")
    assert "log in again" in refused.value.message
    assert "no base64" not in refused.value.message


@pytest.mark.parametrize(
    ("script", "reason"),
    [
        ("echo 'the keychain is locked'", "the keychain is locked"),
        ("echo 'the session has expired' >&2", "the session has expired"),
        ("""echo '{"Secret": "hidden"}'""", "exit code 1"),
        ("echo 'credentials not found in native keychain'", ""),
    ],
)
def test_failed_helper_gives_a_warning_with_its_reason(config, tmp_path, monkeypatch, script, reason):
    helper = tmp_path / "docker-credential-vault"
    helper.write_text(f"#!/bin/sh\n{script}\nexit 1\n")
    helper.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    config.write_text(json.dumps({"credsStore": "vault"}))
    warnings = []
    assert headers_to_store(Client(f"unix://{tmp_path}/none"), "h:1/app", warnings.append) == auth_headers("h:1/app")
    assert [text.partition("docker-credential-vault fails: ")[2] for text in warnings] == ([reason] if reason else [])
