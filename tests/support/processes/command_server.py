"""Runs `pyswarm` commands in forks of one process that has already imported their modules.

This saves most of a short command's time. A request contains the folder, environment and arguments as JSON, with the
standard streams as file descriptors. The response is the exit code.

Usage: command_server.py SOCKET
"""

import json
import os
import pkgutil
import shutil
import socket
import sys
import traceback
from importlib import import_module
from pathlib import Path

from pyswarm import cli
from pyswarm.cli.main import main

_PARENT_CHECK_SECONDS = 5.0


def serve(path: str) -> None:
    """Serve requests until the parent process has ended. Then remove the folder of the socket `path`."""
    for module in pkgutil.walk_packages(cli.__path__, "pyswarm.cli."):
        import_module(module.name)
    parent = os.getppid()
    with socket.socket(socket.AF_UNIX) as server:
        server.bind(path)
        server.listen()
        os.write(1, b"1")  # the parent process waits for this
        server.settimeout(_PARENT_CHECK_SECONDS)
        while os.getppid() == parent:
            try:
                connection, _ = server.accept()
            except TimeoutError:
                continue
            with connection:
                if os.fork() == 0:
                    server.close()
                    connection.setblocking(True)
                    _run(connection)
            _reap()
    shutil.rmtree(Path(path).parent)


def _reap() -> None:
    try:
        while os.waitpid(-1, os.WNOHANG)[0]:
            pass
    except ChildProcessError:
        pass


def _run(connection: socket.socket) -> None:
    """Run one command, send its exit code, and end this process."""
    request, streams, _, _ = socket.recv_fds(connection, 1 << 20, 3)
    for number, stream in enumerate(streams):
        os.dup2(stream, number)
        os.close(stream)
    folder, environment, arguments = json.loads(request)
    os.chdir(folder)
    os.environ.clear()
    os.environ.update(environment)
    sys.argv = ["pyswarm", *arguments]
    code = 1
    try:
        main()
    except SystemExit as end:
        code = int(end.code or 0)
    except BaseException:
        traceback.print_exc()
    finally:
        sys.stdout.flush()
        sys.stderr.flush()
        connection.send(bytes([code]))
        os._exit(code)


if __name__ == "__main__":
    serve(sys.argv[1])
