"""Parsing of the command line by Docker's rules, with help, usage errors and shell completion."""
