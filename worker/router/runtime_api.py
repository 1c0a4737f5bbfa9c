"""Writes the commands that bring a running HAProxy to a layout, without a reload."""

from collections.abc import Collection, Iterable, Iterator, Mapping

from worker.router.config import MAP, map_lines, server_options
from worker.router.layout import Layout, Server

HAND_OVER = ("experimental-mode on", "set var proc.replaced bool(1)")
"""Makes an old worker pass the further requests of its open connections to the current worker."""
MAX_COMMAND = 15_000
"""A command with its payload must fit into HAProxy's buffer. An adopted worker may have the default, 16 kB."""
_MIN_REMOVED_SERVERS = 200


def needs_reload(old: Layout, new: Layout, capacity: int, known: Mapping[tuple[int, str], Server]) -> bool:
    """Return whether commands cannot bring a worker with `capacity` backends and the servers `known` to `new`.

    Removed servers stay in a worker, because `del server` can crash HAProxy 2.6 while requests refer to them.
    No command turns a server into a backup, or back.
    """
    has_leftovers = len(known) > 2 * len(new.servers) + _MIN_REMOVED_SERVERS
    changes_backups = any(known.get(key, server).is_backup != server.is_backup for key, server in new.servers.items())
    return old.settings != new.settings or len(new.backends) > capacity or has_leftovers or changes_backups


def adding_commands(layout: Layout, known: Collection[tuple[int, str]]) -> Iterator[str]:
    """Yield the commands that add the servers that are not `known`. They get no requests yet."""
    for key, server in layout.servers.items():
        if key not in known:
            yield f"add server {_server_path(key)} {server_options(server)}"
            yield f"enable health {_server_path(key)}"


def switching_commands(old: Layout, new: Layout) -> Iterator[str]:
    """Yield the commands that give the requests to the servers of `new`. Removed servers only finish their requests."""
    for key, server in new.servers.items():
        before = old.servers.get(key)
        if before is None or before.weight != server.weight:
            yield weight_command(key, server.weight)
        if before is None:
            yield f"enable server {_server_path(key)}"
    for key in old.servers:
        if key not in new.servers:
            yield f"disable server {_server_path(key)}"


def weight_command(key: tuple[int, str], weight: int) -> str:
    return f"set weight {_server_path(key)} {weight}"


def health_command(key: tuple[int, str], is_up: bool) -> str:
    return f"set server {_server_path(key)} health {'up' if is_up else 'down'}"


def map_commands(layout: Layout, version: int) -> Iterator[str]:
    """Yield the commands that fill a prepared version of the map."""
    return (f"add map @{version} {MAP} <<\n{payload}\n" for payload in joined(map_lines(layout.entries), "\n"))


def joined(texts: Iterable[str], separator: str) -> Iterator[str]:
    """Yield the joined texts in pieces that fit into one command."""
    piece: list[str] = []
    size = 0
    for text in texts:
        if piece and size + len(text) > MAX_COMMAND:
            yield separator.join(piece)
            piece, size = [], 0
        piece.append(text)
        size += len(text) + len(separator)
    if piece:
        yield separator.join(piece)


def _server_path(key: tuple[int, str]) -> str:
    return f"route{key[0]}/{key[1]}"
