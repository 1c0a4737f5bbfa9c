"""Where the daemon listens, and how users name another socket."""

DEFAULT_SOCKET = "/run/pyswarm/pyswarm.sock"

HOST_VARIABLE = "PYSWARM_HOST"
CONTEXT_VARIABLE = "PYSWARM_CONTEXT"
