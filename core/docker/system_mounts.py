"""Lets a container without files of its own run this machine's programs."""

import os

_FOLDERS = ("/usr", "/bin", "/lib", "/lib64", "/nix/store")


def system_mounts() -> list[dict[str, object]]:
    """Return read-only mounts of the folders with programs and libraries, as the Docker API takes them."""
    return [
        {"Type": "bind", "Source": path, "Target": path, "ReadOnly": True} for path in _FOLDERS if os.path.isdir(path)
    ]
