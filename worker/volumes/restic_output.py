"""Interprets the output of restic 0.14 and later.

Backups are read as text, because with `--json`, restic 0.14 omits the reasons of errors.
"""

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from enum import Enum
from typing import Any

from core.model import BackupSnapshot
from core.text import printable
from core.units import parse_size
from core.words import shortened

SIZE_TAG = "size="
"""Begins the tag with the volume's size, because restic before 0.17 stores no size in a snapshot."""
MANUAL_TAG = "manual"
PARTNER_TAG = "with="
"""Begins a tag with the name of a volume that was copied in the same pause."""
RELEASE_TAG = "release="
"""Begins the tag with the number of the release that has requested the backup."""
EPOCH = datetime(1970, 1, 1, tzinfo=UTC)

_NOISE = re.compile(
    r"Is there a repository at|signal \w+ received|couldn't open tty|the `unlock` command|^storage ID|^lock was created"
    r"|^(github\.com|main\.|runtime\.|golang\.org|\S+\.(go|s):\d+)"
)
_PROGRESS = re.compile(r"\[[0-9:]+\] .*?files ([0-9]+(\.[0-9]+)? ([KMGT]i)?B), total ")
_SAVED = re.compile(r"snapshot ([0-9a-f]{8})[0-9a-f]* saved")
_NAMED_SNAPSHOT = re.compile(r"snapshot[ /]([0-9a-f]{8})")
_NOT_FOUND = r"(no such file|(does not|doesn't) exist|not ?found|: 404\b)"
_PATH = re.compile(r"\S*/[^\s>]*(?=\s|$)")
_RETRY = re.compile(r"^.* returned error, retrying after \S+ ")
_SECRET_NAME = re.compile(r"PASS|KEY|SECRET|TOKEN|SAS|PROXY", re.IGNORECASE)
_URL_PASSWORD = re.compile(r"(://[^/:@\s]*):[^\s]*@")
_LONGEST_DETAILS = 400
_FROM_SSH = "subprocess ssh:"
_NO_CONNECTION = re.compile(r"ssh: (connect to host|Could not resolve)|kex_exchange_identification")
_NO_SESSION = "unable to start the sftp session"


class Fault(Enum):
    """A known cause of a failure. The value is a pattern of restic's messages. Earlier causes take precedence."""

    PASSWORD = r"wrong password"  # noqa: S105
    LOCKED = r"repository is already locked"
    # SFTP has no code for a full disk or quota, so a write gets the general one.
    FULL = (
        r"no space left|quota exceeded|insufficient storage|storage cap exceeded|minimum free (disk|drive)"
        r"|\bWrite\b.*SSH_FX_FAILURE"
    )
    SSH_LOGIN = r"Host key verification failed|Permission denied \("
    DENIED = r"Access Denied|signature we calculated|access key ID|Unauthorized|Forbidden|permission denied"
    UNREACHABLE = r"connection (refused|reset|lost)|no such host|no route to host|unreachable|timeout|timed out|resolve"
    # Only an explicit response counts: restic 0.14 would overwrite the keys of a repository that it cannot read.
    MISSING = r"(unable to open config file|Stat\(<config).*" + _NOT_FOUND


_ADVICE = {
    Fault.PASSWORD: "the password does not fit the repository: put its password into the target's secret",
    Fault.LOCKED: "another restic process has locked the repository: try again. The lock of a node that has crashed "
    "expires after 30 minutes; if that node is off, `restic unlock --remove-all` removes it now",
    Fault.FULL: "a disk is full: free space, or lower `keep`",
    Fault.SSH_LOGIN: "ssh cannot log in: check the server, and put SSH_KEY and SSH_KNOWN_HOSTS into the target's "
    "secret, or let root on each node log in with a key and without a question",
    Fault.DENIED: "access is denied: check the keys in the target's secret, and the permissions",
    Fault.UNREACHABLE: "the backup server cannot be reached: start it, or check the target's URL",
    Fault.MISSING: "there is no repository: check the volume's name, and that the target is the same on all nodes",
}


def fault_of(lines: Collection[str]) -> Fault | None:
    """Return the cause of a failure. ssh's lines include the server's banner, so they count only if ssh has failed."""
    own = [line for line in lines if not line.startswith(_FROM_SSH)]
    if any(_NO_SESSION in line for line in own):
        # restic may end before it has passed on the reason.
        return Fault.UNREACHABLE if any(map(_NO_CONNECTION.search, lines)) else Fault.SSH_LOGIN
    text = _PATH.sub("", "\n".join(own))  # a volume's name can be any word
    return next((fault for fault in Fault if re.search(fault.value, text, re.IGNORECASE)), None)


def progress_of(line: str) -> int | None:
    """Return the bytes that a backup has read, or None if the line does not give them."""
    found = _PROGRESS.match(line)
    return parse_size(found[1]) if found else None


def saved_snapshot(line: str) -> str:
    """Return the id in the last line of a backup, or an empty string."""
    found = _SAVED.fullmatch(line)
    return found[1] if found else ""


def only_vanished_files(lines: Iterable[str]) -> bool:
    """Return whether all files that a backup could not read were deleted during the backup."""
    unread = [line for line in lines if line.startswith("error")]
    return bool(unread) and all(line.endswith("no such file or directory") for line in unread)


def explained(what: str, lines: Sequence[str], url: str, credentials: Mapping[str, str]) -> str:
    """Return an error message with `what` has failed, advice and restic's last lines. It contains no secret."""
    kept = [_RETRY.sub("", line).removeprefix("Fatal: ") for line in lines if line and not _NOISE.search(line)]
    details = "; ".join([line for line in dict.fromkeys(kept) if line != url][-2:])
    for name, value in credentials.items():
        if value and _SECRET_NAME.search(name):
            details = re.sub(rf"(?<![A-Za-z0-9]){re.escape(value)}(?![A-Za-z0-9])", "***", details)
    details = shortened(printable(_URL_PASSWORD.sub(r"\1:***@", details)), _LONGEST_DETAILS)
    fault = fault_of(lines)
    return what + (f": {_ADVICE[fault]}" if fault else "") + (f" (restic: {details})" if details else "")


def snapshots_of(listed: Iterable[Mapping[str, Any]]) -> list[BackupSnapshot]:
    """Return the snapshots in the output of `restic snapshots --json`, oldest first."""
    return sorted(map(_snapshot, listed), key=lambda snapshot: snapshot.at)


def skipped_snapshots(lines: Iterable[str], listed: Iterable[BackupSnapshot]) -> list[str]:
    """Return the ids that the warnings of `restic snapshots` name and its list lacks, except deleted ones."""
    last_warnings = {found[1]: line for line in lines if (found := _NAMED_SNAPSHOT.search(line))}
    existing = {key for key, line in last_warnings.items() if not re.search(_NOT_FOUND, line, re.IGNORECASE)}
    return sorted(existing - {snapshot.id for snapshot in listed})


def _snapshot(entry: Mapping[str, Any]) -> BackupSnapshot:
    tags: list[str] = entry.get("tags") or []
    at = (datetime.fromisoformat(entry["time"]) - EPOCH) // timedelta(microseconds=1) * 1000
    prefixes = (SIZE_TAG, PARTNER_TAG, RELEASE_TAG)
    own_tag = next((tag for tag in tags if not tag.startswith(prefixes) and tag != MANUAL_TAG), "")
    partners = tuple(tag.removeprefix(PARTNER_TAG) for tag in tags if tag.startswith(PARTNER_TAG))
    size = _number_in(tags, SIZE_TAG)
    release = _number_in(tags, RELEASE_TAG)
    return BackupSnapshot(entry["id"][:8], at, size, own_tag, partners, MANUAL_TAG in tags, release)


def _number_in(tags: Iterable[str], prefix: str) -> int:
    """Return the number in the tag that begins with `prefix`; 0 if there is none."""
    numbers = (int(tag.removeprefix(prefix)) for tag in tags if re.fullmatch(f"{prefix}[0-9]{{1,18}}", tag))
    return max(numbers, default=0)
