"""Networks and published ports: their checks and findings, and the state that nodes receive about them.

For encrypted networks, a node reports its public key in `NetworkAck`. The leader stores it with a tunnel address
(`manager/allocator/tunnels.py`), and adds both to the node's peers in encrypted networks, so a task's start waits for
them too. `key_rotation.py` lets one node at a time switch to its next key; `core/model/tunnels.py` lists the steps. On
the node, `worker/network/tunnel` keeps the WireGuard device in a namespace of its own.

A new node gets no task until it reports a handshake. `conversion_watch.py` encrypts a cluster that has plain networks,
unless its user has chosen them.
"""
