"""Tests the script `examples/images/build`. Fake commands replace `mmdebstrap` and `docker`."""

import os
import subprocess

import pytest

from tests.support.lab.images import BUILD, NO_MIRROR

WRITE_EMPTY_ARCHIVE = '#!/bin/sh\nwhile [ $# -gt 2 ]; do shift; done\n: >"$1"\n'
PRINT_ARGUMENTS = '#!/bin/sh\nprintf "%s\\n" "$@" >&2\n'


@pytest.mark.parametrize("folder", ["recipe", "base"])
def test_image_from_another_folder_gets_its_changes(tmp_path, folder: str):
    recipe = tmp_path / folder
    recipe.mkdir()
    (recipe / "packages").write_text("busybox\n")
    (recipe / "changes").write_text('CMD ["/sbin/init"]\nEXPOSE 22\n')
    for name, script in {"mmdebstrap": WRITE_EMPTY_ARCHIVE, "docker": PRINT_ARGUMENTS}.items():
        (tmp_path / name).write_text(script)
        (tmp_path / name).chmod(0o755)
    variables = {"PATH": f"{tmp_path}:{os.environ['PATH']}", "PYSWARM_IMAGES": str(tmp_path / "cache")}
    built = subprocess.run([BUILD, str(recipe)], env=os.environ | variables, capture_output=True, text=True)
    if built.returncode == NO_MIRROR:
        pytest.skip("apt cannot reach a mirror")
    assert built.returncode == 0, built.stderr
    assert '--change\nCMD ["/sbin/init"]\n--change\nEXPOSE 22\n' in built.stderr
