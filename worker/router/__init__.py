"""Controls HAProxy in this node's router tasks.

HAProxy needs 2 ms to load a certificate, so a reload with 1,000 hosts takes over two seconds. Routes, servers and
certificates therefore change through its runtime socket: one map holds all routes, and spare backends wait for new
ones. Only new settings, a restart of the daemon, and too few spare backends or too many removed servers cause a reload.
"""
