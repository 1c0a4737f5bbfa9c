"""Looks up users and groups in the texts of an image's /etc/passwd and /etc/group, as Docker does."""

from collections.abc import Iterator, Sequence

from worker.executor.native.confinement.facts import User
from worker.task_errors import TaskError

_HIGHEST_ID = 2**31 - 1


def find_user(wanted: str, added_groups: Sequence[str], passwd: str, group: str) -> User:
    """Return the ids for `USER[:GROUP]`, which are names or numbers. Raises TaskError for an unknown name."""
    user_name, _, group_name = wanted.partition(":")
    uid = _number(user_name or "0")
    rows = (row for row in _rows(passwd) if (row[0] == user_name if uid is None else row[2] == str(uid)))
    if account := next(rows, None):
        uid, gid = _id_in(account, 2, "passwd"), _id_in(account, 3, "passwd")
    elif uid is None:
        raise TaskError(f"the image has no user {user_name} in /etc/passwd: give one of its users, or a number")
    else:
        gid = 0
    groups = list(_rows(group))
    memberships = []
    if group_name:
        gid = _group_id(group_name, groups)
    elif account:
        memberships = [_id_in(row, 2, "group") for row in groups if account[0] in row[3].split(",")]
    added = [_group_id(name, groups) for name in added_groups]
    # With the primary group among the others, a setgid program cannot drop it to get around a denial for this group.
    return User(uid, gid, tuple(dict.fromkeys([gid, *memberships, *added])), account is not None)


def _rows(text: str) -> Iterator[list[str]]:
    for line in map(str.strip, text.split("\n")):
        if line and not line.startswith("#"):
            yield [*line.split(":"), "", "", ""]


def _number(text: str) -> int | None:
    """Return None for a name."""
    if not (text.isascii() and text.removeprefix("-").isdigit()):
        return None
    if len(text) > 20 or not 0 <= int(text) <= _HIGHEST_ID:
        raise TaskError(f"ids of users and groups must be from 0 to {_HIGHEST_ID}, not {text[:30]}")
    return int(text)


def _id_in(row: list[str], column: int, file: str) -> int:
    if (number := _number(row[column])) is None:  # Docker takes 0, which is root
        raise TaskError(f"the line for {row[0][:50]} in the image's /etc/{file} has no valid id: fix the image")
    return number


def _group_id(name: str, groups: list[list[str]]) -> int:
    if (number := _number(name)) is not None:
        return number
    for row in groups:
        if row[0] == name:
            return _id_in(row, 2, "group")
    raise TaskError(f"the image has no group {name} in /etc/group: give one of its groups, or a number")
