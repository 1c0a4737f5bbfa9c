"""Generates the pages in docs/reference/ from the code. `scripts/generate` runs it."""
