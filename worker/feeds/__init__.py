"""Applies the state that the leader sends beside tasks, and reports the results."""
