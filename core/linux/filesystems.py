"""Finds out on which kind of filesystem a path is."""

import os
from pathlib import Path

_NETWORK_TYPES = frozenset(
    "nfs nfs4 cifs smb3 ceph glusterfs lustre gpfs beegfs gfs2 ocfs2 afs 9p virtiofs vboxsf fuse.glusterfs fuse.ceph "  # noqa: SIM905
    "fuse.ceph-fuse fuse.sshfs fuse.s3fs fuse.rclone fuse.juicefs fuse.seaweedfs fuse.mfs fuse.gcsfuse".split()
)


def is_on_network(path: Path) -> bool:
    """Return whether the path is on a network filesystem. This call may block, and raises OSError."""
    return _filesystem_type(path) in _NETWORK_TYPES


def _filesystem_type(path: Path) -> str:
    descriptor = os.open(path, os.O_PATH)
    try:
        info = Path(f"/proc/self/fdinfo/{descriptor}").read_text().split()
    finally:
        os.close(descriptor)
    return filesystem_type(Path("/proc/self/mountinfo").read_text(errors="replace"), info[info.index("mnt_id:") + 1])


def filesystem_type(mountinfo: str, mount_id: str) -> str:
    """Return the type of a mount in the text of /proc/self/mountinfo; empty if it is not listed."""
    lines = (line for line in mountinfo.splitlines() if line.startswith(f"{mount_id} "))
    return next(lines, "").partition(" - ")[2].partition(" ")[0]
