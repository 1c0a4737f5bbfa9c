"""The replicated state: the store, its writes through Raft, its backups, and the interface of controllers."""
