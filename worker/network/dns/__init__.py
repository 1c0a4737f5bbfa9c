"""Service discovery for the containers of this node: their DNS zones, and the path of their queries to the relay."""
