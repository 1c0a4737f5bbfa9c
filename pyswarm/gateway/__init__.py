"""The gateway: the managers' HTTPS port for users. It is a process of its own, without root and without any right.

It ends TLS, limits connections and failed logins, and serves the dashboard. The daemon checks each token
(pyswarm/daemon/access), and the gateway only copies the bytes of a connection on which a user has logged in.
"""
