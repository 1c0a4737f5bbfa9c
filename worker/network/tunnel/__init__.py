"""The WireGuard tunnel that carries this node's encrypted networks."""
