"""Run a command as the user nobody. Needs root.

Usage: python -m tests.unprivileged COMMAND...

The project or Python may be in a folder that only root can enter, such as /root. The command then sees a replacement of
that folder, with only the project and Python in it. This happens in a private mount namespace: no permission changes.
"""

import os
import pwd
import stat
import subprocess
import sys
import tempfile
from pathlib import Path

_PROJECT = Path(__file__).resolve().parent.parent


def main(command: list[str]) -> int:
    """Run `command` with a temporary home folder, and return its exit code."""
    user = pwd.getpwnam("nobody")
    os.umask(0o022)
    make_reachable([*_PROJECT.iterdir(), Path(sys.prefix).resolve(), Path(sys.base_prefix).resolve()])
    with tempfile.TemporaryDirectory() as home:
        os.chown(home, user.pw_uid, user.pw_gid)
        environment = {name: value for name, value in os.environ.items() if not name.startswith(("XDG_", "DOCKER_"))}
        environment |= {
            "HOME": home,
            "USER": user.pw_name,
            "LOGNAME": user.pw_name,
            # The user cannot write to the project.
            "HYPOTHESIS_STORAGE_DIRECTORY": f"{home}/hypothesis",
            "PYTEST_ADDOPTS": f"{os.environ.get('PYTEST_ADDOPTS', '')} -o cache_dir={home}/pytest",
        }
        return subprocess.call(
            command, cwd=Path.cwd(), env=environment, user=user.pw_uid, group=user.pw_gid, extra_groups=[]
        )


def make_reachable(paths: list[Path]) -> None:
    """Cover each private folder above `paths` with an empty public one, and mount the paths there again."""
    hidden = {path: folder for path in sorted(paths) if path.exists() and (folder := _private_folder_above(path))}
    if not hidden:
        return
    os.unshare(os.CLONE_NEWNS)
    subprocess.run(["mount", "--make-rprivate", "/"], check=True)
    originals = {path: os.open(path, os.O_PATH) for path in hidden}
    for folder in set(hidden.values()):
        subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", folder], check=True)
    for path, original in originals.items():
        source = Path(f"/proc/{os.getpid()}/fd/{original}")
        if not path.exists():
            path.parent.mkdir(parents=True, exist_ok=True)
            path.mkdir() if source.is_dir() else path.touch()
            subprocess.run(["mount", "--no-canonicalize", "--rbind", source, path], check=True)


def _private_folder_above(path: Path) -> Path | None:
    """Return the highest folder above `path` that other users cannot enter."""
    return next((folder for folder in reversed(path.parents) if not folder.stat().st_mode & stat.S_IXOTH), None)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
