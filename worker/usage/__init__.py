"""Measures what the node and its containers use. Tasks' counters are read on request, and during an overload."""
