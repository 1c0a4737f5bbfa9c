"""`docker stack deploy` and `pyswarm stack deploy` create the same objects from the same compose files.

The files are in `stacks/`. The environment variable PYSWARM_STACKS can name a folder with more files. A file
`NAME.LAYER.yml` is deployed on top of `NAME.yml`.
"""

import os
import re
from pathlib import Path
from typing import Any

import pytest

from core.settings import paths
from tests.api.stacks.deployments import copy_files, two_clusters

OWN = Path(__file__).parent / "files"
FOLDERS = [OWN, *map(Path, filter(None, [os.environ.get("PYSWARM_STACKS")]))]
FILES = [file for folder in FOLDERS for file in sorted(folder.glob("*.y*ml"))]


def without_additions(ours: Any, theirs: Any, text: str) -> Any:
    """Return `ours` without the labels of paths, and the effects of keys in `text` that Docker's command ignores."""
    names = re.findall(r"container_name: *[\"']?([\w.-]+)", text)
    for name, service in ours["services"].items():
        service.pop("DependsOn", None)
        service["Labels"] = {key: text for key, text in service["Labels"].items() if not key.startswith(paths.PREFIX)}
        container = service["TaskTemplate"]["ContainerSpec"]
        container.pop("RunOptions", None)
        for network in service["TaskTemplate"].get("Networks", ()):
            if network.get("Aliases", [""])[-1] in set(names) - {name.removeprefix("s_")}:
                network["Aliases"].pop()
        known = theirs["services"][name]["TaskTemplate"]["ContainerSpec"].get("Mounts", [])
        mounts = [item for item in container.pop("Mounts", []) if item in known or item["Type"] != "tmpfs"]
        container.update({"Mounts": mounts} if mounts else {})
    return ours


@pytest.mark.parametrize("file", FILES, ids=lambda file: file.name)
async def test_both_commands_create_the_same_objects(file, tmp_path):
    folder = tmp_path / "project" / "stacks"
    copy_files(file.parent, folder)
    base = folder / f"{file.name.partition('.')[0]}{file.suffix}"
    async with two_clusters(tmp_path) as deployments:
        docker, pyswarm = await deployments.deploy(list(dict.fromkeys([base, folder / file.name])))
        theirs, ours = await deployments.objects()
    assert docker.exit == 0 or file.parent != OWN, docker.stderr
    if docker.exit == 0:
        assert pyswarm.exit == 0, pyswarm.stderr
        assert without_additions(ours, theirs, file.read_text()) == theirs
    else:
        # pyswarm may accept a file that Docker refuses. If pyswarm also refuses the file, it prints an error without a
        # traceback.
        assert pyswarm.exit == 0 or pyswarm.stderr.strip(), docker.stderr
        assert "Traceback" not in pyswarm.stderr
