"""The headers of requests that only pyswarm's API has."""

COMPLETE_SPEC_HEADER = "Pyswarm-Complete-Spec"
"""An update of a service with this header removes the fields that only pyswarm has, if the spec lacks them."""
REQUEST_KEY_HEADER = "Idempotency-Key"
"""Requests that create a service with the same value of this header and the same body create only one service."""
