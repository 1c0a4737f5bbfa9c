"""Commands for the cluster as a whole: membership, settings, certificates, backups and the Raft log."""
