"""The daemon's side of the gateway.

`process.py` runs the gateway (pyswarm/gateway), which has no rights of its own. It connects each client to a socket
with the application of `app.py`, where the client logs in (`logins.py`). Admins then get the whole API. Other users
get the routes in `roles.py`, whose handlers reach the cluster only through `team_node.py`.
"""
