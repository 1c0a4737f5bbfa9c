"""Tells the CI jobs of a runner apart. They may share a user and a home folder, but must not share a login."""

import hmac
import os

GITHUB_SECRET_VARIABLE = "ACTIONS_ID_TOKEN_REQUEST_TOKEN"  # noqa: S105 - a variable's name
_SECRET_VARIABLES = (GITHUB_SECRET_VARIABLE, "CI_JOB_TOKEN", "CIRCLE_OIDC_TOKEN", "BITBUCKET_STEP_OIDC_TOKEN")
"""Each has a secret that all steps of one job get. PYSWARM_ID_TOKEN may be set only for the step that logs in."""


def job_key(purpose: str) -> bytes | None:
    """Return 32 bytes that only this job can compute, and that differ for each `purpose`; None outside a job."""
    for name in _SECRET_VARIABLES:
        if secret := os.environ.get(name):
            return hmac.digest(os.fsencode(secret), purpose.encode(), "sha256")
    return None
