"""Docker's Engine API on a local Unix socket, for both `pyswarm` and `docker`.

A handler uses `wire` to convert the JSON request to objects of `core.model`, calls the cluster
(`ControlApi`) or the node (`NodeApi`), and converts the result to JSON.
"""
