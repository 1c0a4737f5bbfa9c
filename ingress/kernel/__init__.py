"""Makes the kernel forward connections to published ports over the ingress network.

A task sees the client's address. The packets go from the entry node, to which the client connects, through
the ingress network to the task. The responses return through the entry node. The relay forwards all
connections that the kernel does not forward.
"""
