"""The native executor's names, credentials and platforms of images."""

import base64
import json

import pytest

from worker.executor.native.images.names import auth_file, full_name, has_platform, is_on_loopback
from worker.task_errors import TaskError

DIGEST = "sha256:" + "a" * 64


def header(given: object) -> str:
    return base64.urlsafe_b64encode(json.dumps(given).encode()).decode()


@pytest.mark.parametrize(
    ("image", "expected"),
    [
        ("nginx", "docker.io/library/nginx:latest"),
        ("docker.io/nginx:1", "docker.io/library/nginx:1"),
        ("index.docker.io/me/app", "docker.io/me/app:latest"),
        ("me/app:2", "docker.io/me/app:2"),
        (f"nginx:1@{DIGEST}", f"docker.io/library/nginx@{DIGEST}"),
        ("localhost/app", "localhost/app:latest"),
        ("Example.com:5000/a/b", "example.com:5000/a/b:latest"),
        ("[::1]:5000/app:1", "[::1]:5000/app:1"),
        ("oci-archive:x", "docker.io/library/oci-archive:x"),
    ],
)
def test_full_name_has_the_registry_that_docker_would_use(image: str, expected: str) -> None:
    assert full_name(image) == expected


@pytest.mark.parametrize("image", ["", "--root=/", "-x.y/app", "dir:/etc", "docker://nginx", "a b", "nginx\n"])
def test_options_and_transports_of_podman_are_no_names(image: str) -> None:
    with pytest.raises(TaskError, match="not a valid name"):
        full_name(image)


def test_only_loopback_needs_no_tls() -> None:
    assert all(map(is_on_loopback, ["127.0.0.1:5000/a", "127.8.0.1/a", "localhost:5000/a", "[::1]:5000/a"]))
    assert not any(map(is_on_loopback, ["localhost", "127.0.0.1.example.com/a", "192.0.2.1:5000/a", "localhost.x/a"]))


@pytest.mark.parametrize(
    ("given", "entry"),
    [
        ({"username": "a", "password": "b:c"}, {"auth": "YTpiOmM="}),
        ({"Username": "a", "Password": "b:c", "IdentityToken": ""}, {"auth": "YTpiOmM="}),
        ({"auth": "YTpi"}, {"auth": "YTpi"}),
        ({"identitytoken": "t"}, {"auth": "PHRva2VuPjo=", "identitytoken": "t"}),
    ],
)
def test_credentials_apply_only_to_the_registry_of_the_image(given: object, entry: object) -> None:
    for text in (header(given), header(given).rstrip("=")):
        assert json.loads(auth_file("example.com:5000/app", text)) == {"auths": {"example.com:5000": entry}}


@pytest.mark.parametrize("text", ["", header({}), header(None)])
def test_empty_credentials_are_anonymous(text: str) -> None:
    assert json.loads(auth_file("nginx", text)) == {"auths": {}}


@pytest.mark.parametrize("text", ["hunter2", "é", header(["hunter2"]), header({"registrytoken": "hunter2"})])
def test_unusable_credentials_are_refused_and_not_shown(text: str) -> None:
    with pytest.raises(TaskError) as caught:
        auth_file("nginx", text)
    assert "hunter2" not in str(caught.value)


def test_platform_may_lack_its_last_parts() -> None:
    for wanted in ("", "linux", "arm64", "linux/aarch64", "linux/arm64/v8"):
        assert has_platform("linux/arm64", wanted), wanted
    for wanted in ("windows", "amd64", "linux/arm", "linux/arm64/v9"):
        assert not has_platform("linux/arm64", wanted), wanted
