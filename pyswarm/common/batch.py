"""The format of a batch, which carries several reads in one request. The daemon and its clients share it."""

BATCH_PATH = "/pyswarm/batch"
MOST_READS = 2_000
SPEC_KEY = "$Spec"
"""In the body of a read, `{"$Spec": 3}` stands for the fourth of the batch's `Specs`."""
REGISTRY_AUTH = "X-Registry-Auth"
DEFLATE = "deflate"
"""The `Content-Encoding` that batches and releases can have. TCP's slow start makes a long body cost round trips."""
