"""Clusters of the last release on Debian machines, which its own command has set up through SSH."""

import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from pyswarm.client.connection import Client
from pyswarm.common.socket_path import DEFAULT_SOCKET
from pyswarm.tools.dev.image import built_from_busybox
from tests.support.servers.versions import PROJECT, unpack_last_release
from tests.support.system.new_machines import Machines, provide_wheels, python_of
from tests.support.system.ssh import Laptop

MANAGERS = ("m1", "m2", "m3")
WORKERS = ("w1", "w2")
RELEASED_LOCK = PROJECT / "tests/released/requirements.lock"


def released_client(folder: Path) -> str:
    """Install the last release beside this version's libraries, and return its command."""
    pip = (sys.executable, "-m", "pip", "install", "-q", "--no-deps", "--target", folder / "installed")
    source = unpack_last_release(folder / "source")
    shutil.copy(RELEASED_LOCK, source)  # the archive has none
    subprocess.run([*pip, source], check=True)
    program = folder / "pyswarm"
    program.write_text(f'#!/bin/sh\nPYTHONPATH={folder}/installed exec {sys.executable} -P -m pyswarm "$@"\n')
    program.chmod(0o755)
    return str(program)


@contextmanager
def using(laptop: Laptop, program: str) -> Iterator[None]:
    """Let the laptop run this command instead of its own."""
    own, laptop.program = laptop.program, program
    try:
        yield
    finally:
        laptop.program = own


def add_machines(machines: Machines, *names: str) -> None:
    """Boot machines with the image `app`, and with what the last release installs: venv, and libraries from PyPI."""
    for name in names:
        machine = machines.new(name, offers=["python3-venv"])
        provide_wheels(machine.disk, python_of(machine.disk), machine.disk.parent, RELEASED_LOCK)
        machine.run("docker", "import", "-", "app", input=built_from_busybox())


def form_five_nodes(machines: Machines, laptop: Laptop, *settings: str) -> None:
    add_machines(machines, *MANAGERS, *WORKERS)
    laptop.pyswarm("init", "--ssh", "root@m1", *settings)
    laptop.pyswarm("node", "add", "--role", "manager", "root@m2", "vagrant@m3")
    laptop.pyswarm("node", "add", "root@w1", "vagrant@w2")


def api_of(machines: Machines, name: str) -> Client:
    client = Client(f"unix://{machines.all[name].path(DEFAULT_SOCKET)}", timeout=10)
    client.accept_older_daemon()
    return client
