"""Decides which requests the audit trail records, and names their actions and objects.

It reads only the method and the path, so a new route that writes is recorded without an entry here.
"""

import re
from collections.abc import Iterator
from dataclasses import fields, is_dataclass
from typing import NamedTuple

_PREFIX = re.compile(r"(/v\d{1,3}\.\d{1,3}(?=/))?(/pyswarm(?=/))?/?")
_RECORDED_READS = re.compile(r"GET (swarm/unlockkey|backup|containers/.+/(archive|export|attach/ws))", re.DOTALL)
_WITHOUT_CHANGE = re.compile(
    r"POST (login|(services|networks|routes)/check|services/(dry-run|volumes)|recovery/plan|certificates/root"
    r"|(secrets|configs|volumes)/[^/]+/compare|(blobs|builds/pieces)/missing|builds/local|hazards|batch"
    r"|containers/[^/]+/(resize|wait)|exec/[^/]+/(resize|start))"  # the line of an exec is that of its creation
    r"|PUT (blobs|builds/pieces)/[^/]+"
)
_WITH_DRY_RUN = re.compile(r"POST stacks/[^/]+/(releases|rollback)|GET stacks/[^/]+/env")
_ONLY_DRY_RUN = re.compile(r"POST stacks/[^/]+/policy")
_INTENTS = ("deploy", "remove", "rollback", "run")
"""The changes of a stack that a command begins with a dry run. If that is refused, no other request follows."""
_ACTIONS = {
    "backup read": "backup",
    "container archive": "copy",
    "container attach": "attach",
    "container attach/ws": "attach",
    "container exec": "exec",
    "container export": "copy",
    "me invitations": "login invite",
    "me remove": "logout",
    "port-forward create": "port-forward",
    "login create": "login",
    "recovery create": "recover",
    "restore create": "restore",
    "run create": "run",
    "stack releases": "stack deploy",
    "stack run": "run",
    "user invitations": "user invite",
    "user tokens": "user token",
}
_LAST_WORD = re.compile(r"(?:(.*?)/)??(attach/ws|[^/]*)", re.DOTALL)


class Call(NamedTuple):
    noun: str
    """The first word of the path, such as `services`."""
    ref: str
    verb: str
    is_recorded: bool
    """Otherwise, only a refusal is recorded."""

    @property
    def action(self) -> str:
        """Such as `service update` or `exec`."""
        words = f"{self.noun if self.noun == 'status' else self.noun.removesuffix('s')} {self.verb}"
        return _ACTIONS.get(words, words)


def call_of(method: str, path: str, is_dry_run: bool = False, intent: str = "") -> Call:
    """Describe a request. `is_dry_run` and `intent` are its parameters, which most routes ignore.

    The client chooses `intent`, so it only names a refused dry run. It cannot hide or rename a change.
    """
    path = _PREFIX.sub("", path, count=1)
    line = f"{method} {path}"
    noun, _, rest = path.partition("/")
    if _ONLY_DRY_RUN.fullmatch(line) or (is_dry_run and _WITH_DRY_RUN.fullmatch(line)):
        verb = intent if intent in _INTENTS else "dry-run"
        return Call(noun, rest.partition("/")[0], verb, is_recorded=False)
    if method in ("GET", "HEAD") and not _RECORDED_READS.fullmatch(line):
        return Call(noun, rest, "read", is_recorded=False)
    if method == "DELETE":
        if noun == "users" and rest.endswith("/tokens"):
            return Call(noun, rest.removesuffix("/tokens"), "revoke", is_recorded=True)
        return Call(noun, rest, "remove", is_recorded=True)
    is_recorded = not _WITHOUT_CHANGE.fullmatch(line)
    default_verb = "read" if method == "GET" else "create"
    ends_with_ref = noun == "port-forward" or (method == "PUT" and noun != "containers")
    if ends_with_ref:
        return Call(noun, rest, default_verb, is_recorded)
    words = _LAST_WORD.fullmatch(rest)
    assert words is not None
    ref, verb = words.groups(default="")
    return Call(noun, ref, verb or default_verb, is_recorded)


def changed_fields(old: object, new: object, name: str = "") -> Iterator[str]:
    """Yield the names of the fields in which two specs differ, such as `task.container.env`."""
    if is_dataclass(old) and type(old) is type(new):
        for field in (item.name for item in fields(old)):
            yield from changed_fields(getattr(old, field), getattr(new, field), f"{name}.{field}".lstrip("."))
    elif old != new:
        yield name
