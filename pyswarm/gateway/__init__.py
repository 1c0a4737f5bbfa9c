"""The gateway: the managers' HTTPS port for users. It is a process of its own, without root or rights in the API.

It terminates TLS, limits connections and failed logins, and serves the dashboard. The daemon checks each token
(pyswarm/daemon/access), and the gateway only copies the bytes of a connection on which a user has logged in.
"""
