"""Readers and parsers of the values that both flags and compose files have, such as ports, mounts and env files."""
