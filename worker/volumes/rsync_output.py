"""Interprets the output of rsync."""

import errno
import re

_PARTIAL, _VANISHED = 23, 24
_ERRORS_OF_CHANGES = (errno.ENOENT, errno.ENOTDIR, errno.EISDIR, errno.EINVAL, errno.ELOOP, errno.ENODATA)
_SOURCE_CHANGED = re.compile(
    rf"rsync: \[sender\] .*\((?:{'|'.join(map(str, _ERRORS_OF_CHANGES))})\)"
    r"|(?:file|directory) has vanished: .*"
    r"|(?:WARNING|ERROR): .* failed verification -- update .*"
    r"|IO error encountered -- skipping file deletion"
    r"|rsync (?:error|warning): some files.*"
)
_FULL = re.compile(rf"rsync: \[(?:receiver|generator)\] .*\((?:{errno.ENOSPC}|{errno.EDQUOT})\)$", re.MULTILINE)
_PROGRESS = re.compile(rb"\r *([0-9]+) +[0-9]+%")
_LONGEST_REASON = 400


def failure(status: int, errors: str, may_change: bool) -> str:
    """Return why rsync has failed, or an empty string.

    If the source `may_change`, files that vanish or shrink are no failure, because the next round corrects the copy.
    """
    lines = [line for line in errors.split("\n") if line]
    serious = [line for line in lines if not _SOURCE_CHANGED.fullmatch(line)]
    if status == 0 or (may_change and status in (_PARTIAL, _VANISHED) and not serious):
        return ""
    return next(iter(serious or lines), f"exit status {status}")[:_LONGEST_REASON]


def is_full(log: str) -> bool:
    """Return whether the receiver's log reports a full disk."""
    return _FULL.search(log) is not None


def progress(output: bytes) -> int:
    """Return the latest number of bytes in a part of the output of `--info=progress2`; 0 if it has none."""
    return max(map(int, _PROGRESS.findall(output)), default=0)
