"""Migration from a Docker Swarm that runs on the same machines (docs/migration.md)."""
