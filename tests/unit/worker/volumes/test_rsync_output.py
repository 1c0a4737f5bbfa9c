"""Only errors that a changing source causes are tolerated, and only while the source may change."""

import pytest

from worker.volumes.rsync_output import failure, is_full, progress

END = "rsync error: some files/attrs were not transferred (see previous errors) (code 23) at main.c(1338)\n"
SHRUNK = 'rsync: [sender] read errors mapping "/source/log": No data available (61)\n'


def test_changes_of_the_source_fail_only_the_last_round() -> None:
    assert failure(23, SHRUNK + END, may_change=True) == ""
    assert failure(23, SHRUNK + END, may_change=False) == SHRUNK.strip()
    assert failure(24, 'file has vanished: "/source/a"\n', may_change=False) == 'file has vanished: "/source/a"'


@pytest.mark.parametrize(
    "line",
    [
        'rsync: [sender] read errors mapping "/source/log": Input/output error (5)',
        'rsync: [receiver] rsync_xal_set: lsetxattr("/a","user.b") failed: Invalid argument (22)',
        "an unknown message",
    ],
)
def test_other_errors_fail_every_round(line: str) -> None:
    assert failure(23, f"{SHRUNK}{line}\n{END}", may_change=True) == line


def test_killed_rsync_is_a_failure() -> None:
    assert failure(-9, "", may_change=True) == "exit status -9"


def test_exceeded_quota_counts_as_a_full_disk() -> None:
    assert is_full('2026/01/01 10:00:00 [7] rsync: [receiver] write failed on "/a": Disk quota exceeded (122)\n')
    assert not is_full(SHRUNK)


def test_progress_is_the_latest_number_of_bytes() -> None:
    assert progress(b"\r       32768   0%    0.00kB/s    0:00:00  \r    20971523  99%   1.2GB/s (xfr#1)") == 20971523
    assert progress(b"kB/s") == 0
