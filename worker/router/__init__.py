"""Controls HAProxy in this node's router tasks.

HAProxy needs 2 ms to load a certificate, so a reload with 1,000 hosts takes over two seconds. Routes, servers and
certificates therefore change through its runtime socket: one map holds all routes, and spare backends wait for new
ones. Only new settings, passwords or names of headers, a change of a route's page, a restart of the daemon, and too few
spare backends or too many removed servers cause a reload.

After a reload, the old worker keeps its streams, and passes further requests to the new worker. The agent's open
connection keeps the old worker alive until its last counts are read. A request that must not be repeated passes HAProxy
twice, through a Unix socket: only for the first request of a connection does HAProxy always report a task's failure as
502 (`config.py`). It counts some failures twice, which `counters.py` corrects.

During a release, a route has a second backend with the version that lacks the clients, as a fallback for assets.
`streams.py` finds the WebSockets and event streams that such tasks, and those that must stop, still have.
`holding.py` lets requests wait while a route's last task is replaced.

`sampling.py` reads single requests for the leader's verdicts. `outliers.py` compares the tasks of a route, and needs no
leader. `avoidance.py` applies its result, and that of the node's probes.
"""
