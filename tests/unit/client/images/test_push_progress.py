"""A long push writes lines to a log too. Each step here lasts until its line has appeared."""

import os
import threading
from collections.abc import Iterator, Sequence
from pathlib import Path
from unittest.mock import Mock

import pytest

from core.errors import FailedPrecondition
from pyswarm.cli.output.progress import PlainLines
from pyswarm.client.images import upload
from pyswarm.client.images.building import brief_output
from pyswarm.client.images.local import send_local_image
from pyswarm.client.images.upload import send_missing, store_image
from pyswarm.client.progress.report import Line
from pyswarm.common.builds import ticker
from pyswarm.common.builds.docker import READING, Docker

pytestmark = pytest.mark.timeout(60)


class Log:
    def __init__(self) -> None:
        self.text = ""
        self._display = PlainLines()

    def __call__(self, lines: Sequence[Line]) -> None:
        self.text += self._display.text_of(lines)


@pytest.fixture
def log(monkeypatch) -> Log:
    monkeypatch.setattr(ticker, "PERIOD", 0.01)
    return Log()


def client_that_lacks(*digests: str) -> Mock:
    client = Mock(is_remote=False)
    client.post.return_value = {"Missing": digests}
    client.put.side_effect = lambda path, chunks, headers: list(chunks)
    return client


def test_slow_engine_gives_lines(log: Log, tmp_path: Path):
    shown = tmp_path / "shown"
    program = tmp_path / "docker"
    program.write_text(f"#!/bin/sh\nuntil [ -e {shown} ]; do sleep 0.01; done; exit 1\n")
    program.chmod(0o755)

    def progress(lines: Sequence[Line]) -> None:
        log(lines)
        if "so far" in log.text:
            shown.touch()

    docker = Docker({"PATH": f"{tmp_path}:{os.environ['PATH']}"})
    with pytest.raises(FailedPrecondition, match="docker save failed"):
        send_local_image(client_that_lacks(), docker, "sha256:0", progress)
    assert log.text.startswith(f"image: {READING}\nimage: {READING}: 0B so far (")


def test_slow_upload_gives_lines(log: Log):
    def read(digest: str) -> Iterator[bytes]:
        while "so far" not in log.text:
            yield b""

    send_missing(client_that_lacks("a"), "/blobs", {"a": 1}, read, "image", log)
    assert "image: sending 1B of 1B: 0B so far, at 0B/s (" in log.text


def test_long_upload_asks_for_its_blobs_again_so_that_the_daemon_keeps_them(log: Log, monkeypatch):
    monkeypatch.setattr(upload, "_RENEWAL_PERIOD", 0)
    client = client_that_lacks("b")
    send_missing(client, "/blobs", {"a": 1, "b": 2}, lambda _: iter([b"1", b"2"]), "image", log)
    assert [call.args for call in client.post.call_args_list] == [("/blobs/missing", {"Digests": ["a", "b"]})] * 3


@pytest.mark.parametrize(
    ("progress_of_w1", "details"), [({}, ""), ({"Stored": 1024, "Rate": 512}, ": w1 has 1KiB of 2KiB, at 512B/s")]
)
def test_slow_copy_to_other_nodes_gives_lines(log: Log, progress_of_w1: dict[str, int], details: str):
    shown = threading.Event()
    client = client_that_lacks()
    client.get.return_value = {"Size": 2048, "Holders": [{"Hostname": "m1"}, {"Hostname": "w1", **progress_of_w1}]}
    client.post.side_effect = lambda path, body, **options: shown.wait() if "Manifest" in body else {"Missing": []}

    def progress(lines: Sequence[Line]) -> None:
        log(lines)
        shown.set()

    store_image(client, "web", "sha256:0", {}, progress)
    assert log.text.startswith(f"web: waiting until the nodes have stored it{details} (")


def test_brief_output_of_a_build_on_a_node_shows_the_reading(log: Log):
    with brief_output(Mock(start_progress=lambda: log)) as output:
        output("Step 1/1 : FROM busybox")
        output(f"image: {READING}: 1MiB so far (5s)")
    assert log.text.endswith(f"image: {READING}: 1MiB so far (5s)\n")
