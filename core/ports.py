"""The default ports of nodes."""

MANAGER_PORT = 2377
"""The managers' port for the Raft log, agents' sessions and forwarded control calls."""
JOINING_OFFSET = 1
"""A manager issues certificates to joining nodes at its own port plus this number."""
GATEWAY_PORT = 2376
"""The managers' HTTPS port for users, if the gateway is enabled."""
RELAY_PORT = 7947
"""The port of every node for connections between relays, which forward the traffic of published ports."""
DATA_PATH_PORT = 4789
"""The UDP port of every node for the packets of overlay networks."""
AUTOMATIC_PORTS = range(30_000, 32_768)
"""The leader chooses one of these for a published port without a number."""
IMAGE_PORTS = range(947, 957)
"""The engine pulls the cluster's images from the first free one of these, on loopback. Only root can listen there."""
PUSH_PORTS = range(27947, 27957)
"""The engine pushes a new build to the first free one of these, on loopback. It recognizes layers that it has pushed
before by the registry's address, so the port cannot be a random one."""
DNS_PORT = 53
"""The DNS port. On every node, containers send their DNS queries to this port."""
