"""Protects what tasks have saved in their own copies of a single file, as versions up to 0.7.0 have deployed them."""

import filecmp
import shlex
import tempfile
from collections.abc import Callable
from pathlib import Path

from core.errors import PyswarmError
from pyswarm.client.compose.binds import Bind
from pyswarm.client.connection import Client
from pyswarm.client.copying import download, remote_path
from pyswarm.client.lookups import objects_of
from pyswarm.client.project_files.archive import scan
from pyswarm.client.project_files.upload import archive_of

Fetch = Callable[[Bind, Path], None]
"""Writes each running task's file of a mount into a folder, under the task's id. Raises PyswarmError."""


def fetch_copies(client: Client, stack: str, bind: Bind, folder: Path) -> None:
    """Implement `Fetch` with the tasks of a cluster."""
    services = [
        service["ID"] for service in objects_of(client, "services", stack) if service["Spec"]["Name"] == bind.service
    ]
    for task in objects_of(client, "tasks", stack):
        if task["ServiceID"] in services and task["Status"]["State"] == task["DesiredState"] == "running":
            source = remote_path(client, task["Status"]["ContainerStatus"]["ContainerID"], bind.target)
            download(source, str(folder / task["ID"]), follows_link=False, keeps_owners=False)


def refuse_saved_changes(stack: str, bind: Bind, deployed: str, fetch: Fetch) -> None:
    """Raise StackError if a task's version of the file is neither the project's nor the `deployed` archive's."""
    leave = f"`--leave-data {shlex.quote(bind.path)}`"
    with tempfile.TemporaryDirectory() as folder:
        try:
            fetch(bind, Path(folder))
        except PyswarmError as error:
            bind.section.fail(
                "",
                f"tasks may have saved changes in {bind.path}, which cannot be read: {error.message}. To continue "
                f"without them, add {leave}",
            )
        for copy in sorted(Path(folder).iterdir()):
            if not filecmp.cmp(copy, bind.source, shallow=False) and deployed not in _references(stack, bind, copy):
                task_file = shlex.quote(f"{copy.name}:{bind.target}")
                bind.section.fail(
                    "",
                    f"a task has saved changes in {bind.path}, which would end with it. To keep them, run "
                    f"`pyswarm cp {task_file} {shlex.quote(bind.path)}` first. To continue with your version, "
                    f"add {leave}",
                )


def _references(stack: str, bind: Bind, copy: Path) -> set[str]:
    """Return the references that the project's file would have had with the content of `copy`."""
    tree = scan(Path(bind.source)).portable()
    entries = [entry._replace(size=copy.stat().st_size) for entry in tree.entries]
    tree = tree._replace(root=copy, entries=entries)
    return {archive_of(stack, bind.path, each).reference for each in (tree, tree.protected())}
