"""What clients follow: changes of the store, containers' logs, and streams to nodes."""
