"""Data on the nodes: named volumes, and the paths that services mount."""
