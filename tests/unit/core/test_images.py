"""The registry in an image's name."""

import pytest

from core.docker.images import registry_of


@pytest.mark.parametrize(
    ("image", "registry"),
    [
        ("busybox", "docker.io"),
        ("library/busybox:1.36", "docker.io"),
        ("docker.io/library/busybox", "docker.io"),
        ("index.docker.io/library/busybox", "docker.io"),
        ("busybox:1.36@sha256:0123", "docker.io"),
        ("a.example/web", "a.example"),
        ("A.example/web", "a.example"),
        ("a.example:5000/team/web:2", "a.example:5000"),
        ("localhost/web", "localhost"),
        ("REGISTRY/web", "registry"),
    ],
)
def test_registry_is_read_from_the_images_name(image, registry):
    assert registry_of(image) == registry
