"""A packet filter table that sets how long the kernel tracks TCP connections to containers.

Unanswered attempts are tracked for a short time. For a connection to a virtual IP or a published port, the kernel
chooses a container and remembers the choice. If the container's node has lost power, nothing answers, and the client
tries again after a second. By then, the kernel has forgotten its choice, and chooses again.

Such connections are also forgotten a second after their end. When a container stops, the Docker Engine lists its
connections, and then deletes them one by one. If a client has used its port again in between, the engine deletes the
new connection instead.

So are all other connections that have ended normally. The router opens one for each POST, and with the default of
120 s, 70 requests a second would fill the table of a server with 1 GB.

Half-closed connections are tracked as long as open ones. By default, the kernel forgets them after 60 s of silence,
and then cannot translate the addresses of a late response or route it to the entry node.
"""

from core.linux.filter_tables import Table
from worker.network.plan import BRIDGE_PREFIX

_HALF_CLOSED = f"close_wait : {5 * 24 * 3600}"
_KINDS = {
    # The name, the connections, and their timeouts in seconds. Only the first matching kind applies to a connection.
    "forwarded": ("ct status dnat ", f"syn_sent : 1, time_wait : 1, close : 1, {_HALF_CLOSED}"),
    "untranslated": ("", f"time_wait : 1, {_HALF_CLOSED}"),
}
_FAMILIES = {"ipv4": "ip", "ipv6": "ip6"}

CONNTRACK_TIMEOUTS = Table(
    name="inet pyswarm_attempts",
    sets={
        f"{kind}_{family}": f"ct timeout {{ protocol tcp; l3proto {protocol}; policy = {{ {timeouts} }}; }}"
        for kind, (_, timeouts) in _KINDS.items()
        for family, protocol in _FAMILIES.items()
    },
    # The kernel calls a chain of this type only for the first packet of each connection.
    hooks={"postrouting": "type nat hook postrouting priority 90;"},
    chains={
        "postrouting": tuple(
            f'{match}oifname "{BRIDGE_PREFIX}*" meta l4proto tcp meta nfproto {family} '
            f'ct timeout set "{kind}_{family}" accept'
            for kind, (match, _) in _KINDS.items()
            for family in _FAMILIES
        )
    },
    elements={},
)
