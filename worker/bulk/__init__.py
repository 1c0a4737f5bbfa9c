"""Bulk data from node to node, over mutual TLS on the relay's port.

The sender's daemon connects and sends core.transport.bulk's preamble. The other relay passes the socket to its daemon
(`port`). Each daemon passes its socket to a child process (`children`), which does TLS and checks the peer and the
ticket (`connection`). So no data passes through a manager, a relay or a daemon's event loop.

The blobs of images use the same port, with threads in place of child processes (worker.images.peers).
"""
