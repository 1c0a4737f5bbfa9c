"""Tests which programs are found in a container. The container is a process with another root folder."""

import shutil
import subprocess

import pytest

from worker.engine_calls.container_processes import has_programs

pytestmark = pytest.mark.root


@pytest.fixture
def process(tmp_path):
    shutil.copy(shutil.which("busybox"), tmp_path / "busybox")
    (tmp_path / "sh").symlink_to("/busybox")
    (tmp_path / "outside").symlink_to(shutil.which("true"))
    (tmp_path / "above").symlink_to(f"../../../../../../../..{shutil.which('true')}")
    (tmp_path / "text").touch(mode=0o600)
    command = ["chroot", str(tmp_path), "/busybox", "sh", "-c", "echo begun; read line"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as inside:
        assert inside.stdout.readline() == b"begun\n"
        yield inside.pid
        inside.stdin.close()


def test_programs_are_found_through_links_inside_the_container(process):
    assert has_programs(process, ["/busybox", "/sh"])


@pytest.mark.parametrize("path", ["/outside", "/above", "/text", "/none", "/"])
def test_other_files_are_no_programs_of_the_container(process, path):
    assert not has_programs(process, ["/sh", path])
