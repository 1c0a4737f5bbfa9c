"""Addresses of the form `ssh://[USER@]HOST[:PORT][/SOCKET]`."""

import re
from dataclasses import dataclass

from core.errors import InvalidArgument
from pyswarm.common.socket_path import DEFAULT_SOCKET

SCHEME = "ssh://"
# ssh puts the user and the host into the shell commands of its configuration, such as ProxyCommand. So they have no
# special characters of a shell, and do not begin with `-`. ssh gives `:` and `%` a meaning in a socket's path.
_ADDRESS = re.compile(
    r"(?:(?P<user>\w[\w.@+-]*)@)?"
    r"(?:(?P<name>\w[\w.-]*)|\[(?P<ipv6>[0-9A-Fa-f.]*:[0-9A-Fa-f:.]+(?:%\w+)?)\])"
    r"(?::(?P<port>[0-9]{1,5}))?"
    r"(?P<socket>/[\w./+@=,-]*)?",
    re.ASCII,
)


@dataclass(frozen=True)
class SshAddress:
    """A daemon's socket on another machine. Without `user` or `port`, ssh's configuration decides."""

    host: str
    user: str = ""
    port: int | None = None
    socket: str = DEFAULT_SOCKET

    @property
    def login(self) -> str:
        """The address without the scheme and the socket, such as `root@m1:2222`."""
        host = f"[{self.host}]" if ":" in self.host else self.host
        return (f"{self.user}@" if self.user else "") + host + (f":{self.port}" if self.port else "")

    @property
    def ssh_command(self) -> str:
        """The command with which a user logs in, such as `ssh -p 2222 root@m1`."""
        return "ssh " + (f"-p {self.port} " if self.port else "") + (f"{self.user}@" if self.user else "") + self.host

    def __str__(self) -> str:
        return SCHEME + self.login + ("" if self.socket == DEFAULT_SOCKET else self.socket)


def parse_address(text: str) -> SshAddress:
    """Parse an address with or without `ssh://`. Raises InvalidArgument."""
    found = _ADDRESS.fullmatch(text.removeprefix(SCHEME))
    if found is None and re.fullmatch(r"[^:@/]*:(?!//).*@.*", text.removeprefix(SCHEME)):
        raise InvalidArgument("an SSH address cannot contain a password: leave it out, and ssh asks for it")
    if found is None or not 0 < int(found["port"] or 1) < 65536:
        raise InvalidArgument(
            f"invalid SSH address {text!r}: write it like ssh://root@192.0.2.1 or ssh://USER@HOST:PORT/PATH/OF/SOCKET"
        )
    return SshAddress(
        found["name"] or found["ipv6"],
        found["user"] or "",
        int(found["port"]) if found["port"] else None,
        DEFAULT_SOCKET if found["socket"] in (None, "/") else found["socket"],
    )
