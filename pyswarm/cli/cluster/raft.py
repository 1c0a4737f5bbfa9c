"""`pyswarm raft`: check and list the Raft log of a stopped manager."""

import os
from pathlib import Path

import click

from core.errors import FailedPrecondition
from pyswarm.cli.cluster.unlock import ask_unlock_key
from pyswarm.cli.output.printing import Listing, aligned, print_listing
from pyswarm.cli.parsing.commands import Group, command
from pyswarm.cli.parsing.options import format_option
lazy from identity.files import IN_CLEAR, Locked, load
lazy from identity.unlock import parse_unlock_key
lazy from manager.state.log_keys import with_log_key
lazy from pyswarm.cli.cluster.raft_entries import entry_row
lazy from pyswarm.daemon.node.state import StateDir
lazy from raft import Inspection, inspect_log

UNLOCK_KEY = "PYSWARM_UNLOCK_KEY"
"""The environment variable with the unlock key of a locked manager."""

raft = Group(
    "raft",
    {
        "check": (__name__, "check", "Check the log of a stopped manager for damage"),
        "dump": (__name__, "dump", "List the entries in the log of a stopped manager"),
    },
    help="Inspect the Raft log of a stopped manager.",
)
_ENTRIES = Listing(
    headings={
        "Index": "INDEX",
        "Term": "TERM",
        "Kind": "KIND",
        "Size": "SIZE",
        "RequestID": "REQUEST ID",
        "Changes": "CHANGES",
    },
    raw={
        "index": "Index",
        "term": "Term",
        "kind": "Kind",
        "size": "Size",
        "request_id": "RequestID",
        "changes": "Changes",
    },
)
_state_dir_option = click.option(
    "--state-dir",
    type=click.Path(path_type=Path),
    default="/var/lib/pyswarm",
    show_default=True,
    help="The state folder of the daemon, which must be stopped.",
)


@command("check", "Check the log of a stopped manager for damage, without changing it.")
@_state_dir_option
def check(state_dir: Path) -> None:
    found = _inspect_stopped(state_dir)
    for line in aligned([("", name, value) for name, value in _summary(found).items()]):
        click.echo(line.strip())
    click.echo("The log is not damaged.")


@command("dump", "List the entries in the log of a stopped manager: kinds and IDs, without contents.")
@_state_dir_option
@format_option
def dump(state_dir: Path, template: str) -> None:
    rows = [entry_row(entry) for entry in _inspect_stopped(state_dir).entries()]
    print_listing(_ENTRIES, rows, template, quiet=False)


def _inspect_stopped(state_dir: Path) -> Inspection:
    """Return the log in `state_dir`. Ask for the unlock key if the manager is locked.

    Raises FailedPrecondition while a daemon uses the folder, and raft's errors for a damaged log.
    """
    try:
        if not (state_dir / "raft").is_dir():
            raise FailedPrecondition(
                f"{state_dir} holds no log: this node is not a manager, or its daemon has another --state-dir"
            )
        state = StateDir(state_dir)
    except PermissionError as error:
        raise FailedPrecondition(f"cannot read {error.filename}: {error.strerror}; run this as root") from None
    try:
        return with_log_key(_log_keys(state.certificates), lambda key: inspect_log(state.raft, key))
    finally:
        state.close()


def _log_keys(certificates: Path) -> tuple[bytes, ...]:
    try:
        keys = load(certificates)
    except Locked:
        keys = load(certificates, parse_unlock_key(os.environ.get(UNLOCK_KEY) or ask_unlock_key()))
    return keys.log_keys if keys is not None else IN_CLEAR


def _summary(found: Inspection) -> dict[str, str]:
    entries, snapshot, tail = found.contents.entries, found.snapshot, found.tail
    vote = f", voted for {found.candidate}" if found.candidate else ""
    lines = {
        "Cluster": found.cluster_id,
        "Node": found.node_id,
        "Term": f"{found.term}{vote}",
        "Entries": f"{entries[0].idx} to {entries[-1].idx} (terms {entries[0].term} to {entries[-1].term})",
        "Snapshot": "none",
        "Files": f"{found.files}, with {found.records} records",
        "Data key": "encrypted" if found.locked else "not encrypted",
    }
    if snapshot is not None:
        lines["Snapshot"] = (
            f"the state after entry {snapshot.index} (term {snapshot.term}); managers: {snapshot.members}, "
            f"bytes: {snapshot.bytes}, chunks: {snapshot.chunks}"
        )
    if found.keys > 1:
        lines["Data key"] += "; the daemon replaces it at its next start"
    if tail is not None:
        lines["Torn end"] = (
            f"{tail.path}: the last {tail.bytes} bytes, from byte {tail.offset} on, are an incomplete write that was "
            f"never acknowledged; the next start removes them"
        )
    return lines
