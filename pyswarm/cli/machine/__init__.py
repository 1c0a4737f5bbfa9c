"""Commands that act on this machine: its check, its daemon and its test hosts."""
