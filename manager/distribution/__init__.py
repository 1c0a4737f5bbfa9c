"""Sends nodes the state of published ports and networks, and tracks which changes each node has applied."""
