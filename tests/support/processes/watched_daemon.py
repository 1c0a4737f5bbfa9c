"""Like engineless_daemon.py, but logs each module that is loaded on the thread of a running event loop."""

import asyncio
import re
import runpy
import sys
from contextlib import suppress

from pyswarm.__main__ import prepare_daemon_imports

_MARK = "imported on the event loop:"


class _Watcher:
    def find_spec(self, name: str, path: object, target: object = None) -> None:
        with suppress(RuntimeError):
            asyncio.get_running_loop()
            print(_MARK, name, file=sys.stderr, flush=True)


def watch_imports() -> None:
    sys.meta_path.insert(0, _Watcher())


def imports_on_loop(log: str) -> list[str]:
    return re.findall(rf"{_MARK} (\S+)", log)


if __name__ == "__main__":
    prepare_daemon_imports()
    watch_imports()
    runpy.run_module("tests.support.processes.engineless_daemon", run_name="__main__")
