"""Texts about the API's objects, for the command line and the dashboard. These modules do no I/O."""
