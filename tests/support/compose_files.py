"""Writes compose files, loads them, and converts them to the bodies of requests."""

from pathlib import Path

import pytest

from core.errors import InvalidArgument
from pyswarm.client.compose.load import Stack, load
from pyswarm.client.compose.networks import network_bodies
from pyswarm.client.compose.objects import file_bodies
from pyswarm.client.compose.services import service_body
from pyswarm.client.compose.unsupported import check

WEB = "services:\n  web:\n    image: nginx\n"


def convert(text: str) -> None:
    stack = load(["-"], {}, text)
    list(check(stack))
    network_bodies(stack, "s")
    file_bodies(stack, "s", "configs")
    for name in stack.services:
        service_body(stack, "s", name)


def error_of(text: str) -> str:
    with pytest.raises(InvalidArgument) as caught:
        convert(text)
    return caught.value.message


def write(**files: str) -> None:
    """Write files in the current folder. `__` in a name stands for a slash, and `_` for a dot."""
    for name, text in files.items():
        path = Path(name.replace("__", "/").replace("_", "."))
        path.parent.mkdir(exist_ok=True)
        path.write_text(text)


def loaded(folder: Path, *texts: str, **environment: str) -> Stack:
    paths = [folder / f"{number}.yml" for number in range(len(texts))]
    for path, text in zip(paths, texts, strict=True):
        path.write_text(text)
    return load(list(map(str, paths)), environment, name="shop")
