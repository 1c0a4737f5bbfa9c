"""Debian 13's packages, from the mirror that apt uses on this machine."""

import hashlib
import subprocess
from collections.abc import Sequence
from pathlib import Path

from tests.support.system.apt import CACHE, locked

_SOURCE = "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] {mirror} {release} main\n"


def debian_13_apt(folder: Path, release: str = "trixie") -> list[str]:
    """Download the lists of packages into `folder`, and return the `apt-get` command that uses them."""
    (folder / "lists/partial").mkdir(parents=True)
    (folder / "sources.list").write_text(debian_source(release))
    paths = {
        "Cache": folder,
        "Etc::sourcelist": folder / "sources.list",
        "Etc::sourceparts": "-",
        "State::lists": folder / "lists",
    }
    apt = ["apt-get", "-qq", *(f"-oDir::{key}={path}" for key, path in paths.items())]
    subprocess.run([*apt, "update"], check=True)
    return apt


@locked("debian-13")
def debian_system(packages: Sequence[str], setup: Path, release: str = "trixie") -> Path:
    """Return the archive of a system in which the script `setup` has run. Build it, unless an earlier run did."""
    digest = hashlib.sha256(" ".join(packages).encode() + setup.read_bytes()).hexdigest()
    archive = CACHE / f"{release}.{digest[:16]}.tar"
    if not archive.exists():
        new = archive.with_suffix(".new")
        flags = ("--format=tar", "--variant=essential", "--dpkgopt=force-unsafe-io", f"--include={','.join(packages)}")
        hooks = (f"--customize-hook=upload {setup} /tmp/setup", '--customize-hook=chroot "$1" sh -eu /tmp/setup')
        command = ["mmdebstrap", *flags, *hooks, release, new, "-"]
        subprocess.run(command, input=debian_source(release), text=True, check=True)
        new.rename(archive)
    return archive


def debian_source(release: str = "trixie") -> str:
    """Return a line of sources.list."""
    listing = ["apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian"]
    return _SOURCE.format(mirror=subprocess.check_output(listing, text=True).split()[0], release=release)
