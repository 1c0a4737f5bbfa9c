"""Releases: deployments that the leader carries out.

A release decides only when each service gets its spec, and when to revert. The orchestrators do the rest.
"""
