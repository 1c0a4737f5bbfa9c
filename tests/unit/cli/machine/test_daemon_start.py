"""`pyswarm daemon` refuses a Python with which the node could not work."""

import subprocess
import sys


def test_python_without_memfd_create_is_refused_with_advice(tmp_path):
    program = "import os, sys; del os.memfd_create; from pyswarm.__main__ import main; sys.exit(main())"
    flags = ("--state-dir", tmp_path / "state", "--socket", tmp_path / "socket")
    done = subprocess.run([sys.executable, "-c", program, "daemon", *flags], capture_output=True, text=True, timeout=60)
    assert done.returncode == 1
    assert "install pyswarm with your distribution's Python" in done.stderr
    assert not list(tmp_path.iterdir())
