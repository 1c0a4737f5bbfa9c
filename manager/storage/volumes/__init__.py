"""The managers' decisions about volumes: homes, moves, restores, backups and standby copies. All modules are pure."""
