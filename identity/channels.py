"""Options, servers and channels for gRPC between nodes."""

import resource
from collections.abc import Iterable, Sequence
from ipaddress import IPv4Address

import grpc

from core.errors import Unavailable

Option = tuple[str, int | str]

MAX_REQUEST_SIZE = 16 << 20
MAX_RESPONSE_SIZE = 64 << 20
MAX_CALL_SIZE = 128 << 20
"""The limit of the requests and responses of RPCs that only managers may call. A control call can carry a release."""
MAX_BOOTSTRAP_SIZE = 64 << 10
_SECOND_IN_MS = 1000
_MAX_CONNECTIONS = 1 << 16

_KEEPALIVE: tuple[Option, ...] = (
    # If a connection with open calls is silent for `keepalive_time`, gRPC sends a ping. The other host's kernel must
    # acknowledge the ping within two seconds, and the other process must answer within a minute, which is gRPC's
    # default. Otherwise gRPC closes the connection.
    ("grpc.keepalive_timeout_ms", 2 * _SECOND_IN_MS),
    ("grpc.http2.max_pings_without_data", 0),
)
_HANDSHAKE_TIMEOUT = "grpc.server_handshake_timeout_ms"


def _max_connections(share: int, most: int, reserved: int = 1 << 20) -> Option:
    """Return the option that limits a server's connections.

    The limit is `most`, or the number of available file descriptors if that is lower. `reserved` file descriptors are
    not available, because the Raft log and other connections need them. But at least 1/`share` of all file descriptors
    are available.
    """
    _, files = resource.getrlimit(resource.RLIMIT_NOFILE)  # the daemon raises its soft limit to the hard limit
    available = max(files // share, files - reserved)
    return "grpc.max_allowed_incoming_connections", min(available, most) if files > 0 else most


SERVER_OPTIONS: tuple[Option, ...] = (
    *_KEEPALIVE,
    ("grpc.enable_channelz", 0),  # channelz collects debugging data: 2 KB for each connection
    # gRPC would measure the network with a ping after almost every heartbeat, to choose the size of its receive window.
    # These pings would take a third of an idle leader's CPU time. The fixed window allows 40 MB/s if a round trip takes
    # 100 ms.
    ("grpc.http2.bdp_probe", 0),
    ("grpc.http2.lookahead_bytes", 4 << 20),
    (_HANDSHAKE_TIMEOUT, 30 * _SECOND_IN_MS),  # thousands of nodes can connect to a new leader at the same time
    # Pings to all nodes would cost much CPU time, and even among 10,000 nodes, each sends a heartbeat or a ping within
    # this time. These pings only free the connections of lost nodes: no recovery may wait for them.
    ("grpc.keepalive_time_ms", 60 * _SECOND_IN_MS),
    # Nodes keep spare connections. Those of lost nodes would stay open without this limit.
    ("grpc.max_connection_idle_ms", 3600 * _SECOND_IN_MS),
    _max_connections(share=4, most=_MAX_CONNECTIONS, reserved=5000),
    # Calls that a busy manager has not accepted yet: one from each node. By default, gRPC cancels some calls if 1,000
    # are waiting, and each call after 30 s. The nodes would then call again and again.
    ("grpc.server.max_pending_requests", _MAX_CONNECTIONS),
    ("grpc.server.max_pending_requests_hard_limit", _MAX_CONNECTIONS),
    ("grpc.server_max_unrequested_time_in_server", 300),  # seconds
    ("grpc.http2.min_ping_interval_without_data_ms", 1 * _SECOND_IN_MS),
    ("grpc.http2.max_ping_strikes", 0),
    ("grpc.so_reuseport", 0),  # fail if another process uses the port
    # gRPC has one limit for a whole server. `identity.access` applies MAX_REQUEST_SIZE to the RPCs that need no more.
    ("grpc.max_receive_message_length", MAX_CALL_SIZE),
    ("grpc.max_send_message_length", MAX_CALL_SIZE),
)
BOOTSTRAP_SERVER_OPTIONS: tuple[Option, ...] = (
    (_HANDSHAKE_TIMEOUT, 10 * _SECOND_IN_MS),
    _max_connections(share=16, most=1 << 12),
    ("grpc.so_reuseport", 0),
    ("grpc.max_receive_message_length", MAX_BOOTSTRAP_SIZE),
    ("grpc.max_metadata_size", 8 << 10),
    ("grpc.max_concurrent_streams", 4),
    ("grpc.max_connection_age_ms", 60 * _SECOND_IN_MS),
)
CHANNEL_OPTIONS: tuple[Option, ...] = (
    *_KEEPALIVE,
    ("grpc.keepalive_time_ms", 2 * _SECOND_IN_MS),
    ("grpc.enable_http_proxy", 0),  # ignore the environment's proxy settings
    ("grpc.service_config_disable_resolution", 1),
    ("grpc.use_local_subchannel_pool", 1),  # never reuse a connection that has an old certificate
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.min_reconnect_backoff_ms", 2 * _SECOND_IN_MS),
    ("grpc.max_reconnect_backoff_ms", 2 * _SECOND_IN_MS),
    ("grpc.max_receive_message_length", MAX_RESPONSE_SIZE),
    ("grpc.max_send_message_length", MAX_REQUEST_SIZE),
)
CALL_OPTIONS: tuple[Option, ...] = (
    ("grpc.max_receive_message_length", MAX_CALL_SIZE),
    ("grpc.max_send_message_length", MAX_CALL_SIZE),
)
"""Further options of a channel for control calls."""
_TIMEOUTS = {
    "grpc.keepalive_timeout_ms",
    "grpc.min_reconnect_backoff_ms",  # gRPC also gives up a connection attempt after this time
    "grpc.max_reconnect_backoff_ms",
}


def listen(server: grpc.aio.Server, address: str, credentials: grpc.ServerCredentials) -> int:
    """Let the server listen on `address`, and return the port. For port 0, the kernel chooses a free port.

    Raises Unavailable if the port is in use or this host does not have the address.
    """
    try:
        return server.add_secure_port(address, credentials)
    except RuntimeError:
        raise Unavailable(
            f"cannot listen on {address}: another program uses that port, or this host does not have the address. Stop "
            "that program, or choose another address with --listen-addr"
        ) from None


def with_longer_timeouts(options: Iterable[Option], factor: int) -> list[Option]:
    return [(name, int(value) * factor if name in _TIMEOUTS else value) for name, value in options]


def secure_channel(
    addr: str,
    server: str,
    credentials: grpc.ChannelCredentials,
    options: Sequence[Option] = (),
    timeout_factor: int = 1,
) -> grpc.aio.Channel:
    """Return a channel that accepts only a server whose certificate names `server`. `addr` is host:port.

    `options` replace default options of the same name. `timeout_factor` multiplies the connection's timeouts.
    """
    merged = {**dict(CHANNEL_OPTIONS), **dict(options), "grpc.ssl_target_name_override": server}
    longer = with_longer_timeouts(merged.items(), timeout_factor)
    return grpc.aio.secure_channel(_target(addr), credentials, options=longer)


def _target(addr: str) -> str:
    """Return gRPC's name for host:port. Without a scheme, gRPC would set up a DNS resolver even for an IP address."""
    host, _, port = addr.rpartition(":")
    try:
        IPv4Address(host)
    except ValueError:
        return addr
    return f"ipv4:{addr}" if port.isdecimal() else addr
