"""Routes: the router's service, image and state, certificates and traffic.

Routes are labels of services (`core/settings/routes.py`). The leader checks only new routes
(`manager/rules/route_owners.py`). A deployment first checks its whole stack on a copy of the store, and then tells
the leader to ignore conflicts inside this stack, which last only until its next call.

`router_keeper.py` keeps the router's service. Its tasks have a `runtime` that every version refuses in a user's spec,
so only they get private keys. `image_maker.py` makes its image on the leader, and replaces it only by a newer one or
after a loss.

`router_state.py` keeps routes, servers and certificates up to date from the store's events. Only nodes with a router
task get its changes, after the networks with the servers' addresses. A router starts once all nodes accept its packets,
and a server stops once all routers have acknowledged its removal and report no request in flight (`feed.py`). The
server's agent limits this wait. `holds.py` decides when the routers hold requests for the server's successor.
"""
