"""The client's side of the gateway."""
