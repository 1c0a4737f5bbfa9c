"""One manager as a process: its configuration, its Raft membership, its gRPC services and the leader's loops."""
