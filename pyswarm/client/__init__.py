"""A client of the daemon's API, which the command line and the dashboard share. It needs no code of the daemon."""
