"""The DNS server for this node's containers. It resolves names of services and tasks, and forwards other queries."""
