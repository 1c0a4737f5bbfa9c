"""The late loading of the ACME libraries, in a process with its own copy of the package `manager`."""

import shutil
import subprocess
import sys
from pathlib import Path

import manager

SCRIPT = """
import asyncio, os, sys
from manager.routing.certificates.acme import libraries
from manager.routing.certificates.acme.failure import Failure
from manager.routing.settings import change_router
from core.settings.acme import LETS_ENCRYPT
from core.clock import WallClock
from core.model import AcmeSettings, RouterSpec
from tests.support.memory.one_manager import OneManager

FILE = "manager/routing/certificates/acme/lookups.py"

async def main():
    node = OneManager(WallClock())  # it has no issuer, so it contacts no authority
    await node.create_cluster()
    loading = asyncio.create_task(libraries.load_after_consent(node.store, 0))
    await asyncio.wait([loading], timeout=0.2)
    print("without consent:", loading.done(), "requests" in sys.modules)

    os.rename(FILE, "former.py")
    open(FILE, "w").close()
    try:
        await libraries.load_libraries()
    except Failure as failure:
        print("after an update:", failure.message.rpartition(": ")[2], "requests" in sys.modules)
    os.rename("former.py", FILE)

    spec = RouterSpec(acme=AcmeSettings(accepted_directory=LETS_ENCRYPT))
    await node.change(lambda tx: change_router(tx, spec=spec))
    await loading
    os.remove(FILE)
    await libraries.load_libraries()
    print("with consent:", "requests" in sys.modules, "dns" in sys.modules)

asyncio.run(main())
"""


def test_libraries_are_loaded_after_consent_and_never_from_replaced_files(tmp_path: Path) -> None:
    source = Path(manager.__file__).parent
    shutil.copytree(source, tmp_path / "manager")
    (tmp_path / "tests").symlink_to(source.with_name("tests"))
    done = subprocess.run([sys.executable, "-c", SCRIPT], cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.stdout.splitlines() == [
        "without consent: False False",
        "after an update: restart that daemon False",
        "with consent: True True",
    ], done.stderr
