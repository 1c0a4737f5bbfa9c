"""Paths on the nodes that services mount: which node has the data of a written folder, and why tasks wait."""
