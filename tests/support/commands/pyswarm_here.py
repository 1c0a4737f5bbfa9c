"""Runs the pyswarm command in the test's process. This is ten times faster than a new process."""

import io
import shlex
import sys
from contextlib import redirect_stderr, redirect_stdout

import pytest

from pyswarm.cli.main import main
from pyswarm.cli.output.printing import print_once
from tests.support.commands.docker_cli import Result


def pyswarm(arguments: str, stdin: str = "") -> Result:
    print_once.cache_clear()
    out = io.TextIOWrapper(io.BytesIO(), "utf-8")
    err = io.TextIOWrapper(io.BytesIO(), "utf-8", errors="backslashreplace", newline="")
    with pytest.MonkeyPatch.context() as patch, redirect_stdout(out), redirect_stderr(err):
        patch.delenv("CI", raising=False)  # deployments from CI have further checks
        patch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(stdin.encode())))
        patch.setattr(sys, "argv", ["pyswarm", *shlex.split(arguments)])
        with pytest.raises(SystemExit) as ended:
            main()
    out.seek(0)
    err.seek(0)
    return Result(int(ended.value.code or 0), out.read(), err.read())
