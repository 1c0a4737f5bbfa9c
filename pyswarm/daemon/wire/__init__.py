"""Conversion between the JSON of Docker's API and core.model, without I/O.

`read_*` converts JSON from a client to the model. For malformed values, and for features that
pyswarm lacks, it raises InvalidArgument, which names the JSON key. `show_*` converts the model to JSON values.
"""
