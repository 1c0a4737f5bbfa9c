"""Whole nodes in simulated time: the product's managers with Raft and their gRPC services, and its agents.

Only the network with TLS, the threads, the clocks and the containers are simulated.
"""
