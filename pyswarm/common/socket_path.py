"""Where the daemon listens, and how users name another socket."""

DEFAULT_SOCKET = "/run/pyswarm/pyswarm.sock"
SOCKET_GROUP = "pyswarm"
"""The group to which the systemd unit gives the socket."""

HOST_VARIABLE = "PYSWARM_HOST"
CONTEXT_VARIABLE = "PYSWARM_CONTEXT"
TOKEN_VARIABLE = "PYSWARM_TOKEN"  # noqa: S105 - a variable's name
