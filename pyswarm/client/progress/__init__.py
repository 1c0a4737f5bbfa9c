"""Decides from the polled state whether services have converged or failed. These modules do no I/O."""
