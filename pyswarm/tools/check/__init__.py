"""Finds what a machine lacks for a cluster. `pyswarm check` prints it, and `init` and `join` warn of it."""
