"""Reaches other machines with the system's `ssh` command."""
