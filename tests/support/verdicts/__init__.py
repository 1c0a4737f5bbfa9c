"""Generates the traffic around good and bad releases, and lets the real judge decide on it."""
