"""Migration from a Docker Swarm that runs on the same machines (docs/reference/migration.md).

This package is a client of both clusters, and has no journal. A stopped service keeps its replicas and ports in one
label, in Swarm as in pyswarm (`pyswarm/client/stopping.py`). So each step is one update, and a service's phase follows
from its two specs (`state.py`). The label of a copy also has a digest of Swarm's spec, which tells a change in Swarm
from a change of the copy. `core/docker/engine_swarm.py` decides what belongs to Swarm. Nodes report its subnets as
routes of their hosts, so the allocator avoids them only while Swarm exists. `finish` reaches the other engines through
streams, and never forces their leave. A service with data is never active in both clusters, and both its specs get the
nodes of that data before it stops (`handover.py`, `places.py`). Swarm deletes tasks whose containers still run, so the
nodes are asked (`remnants.py`). `core/settings/port_handover.py` has the steps of a port.
"""
