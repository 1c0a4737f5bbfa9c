"""The router on the managers: its settings, its service, its image and its traffic."""
