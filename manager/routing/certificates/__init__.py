"""The certificates of routes: which ones are needed, who issues them, and which one a host gets.

`keeper.py` keeps a `Certificate` object for each name that routes need, and the leader's loop in `issuing.py` fills it
from `internal.py` or `acme/`. The object holds the pending order and the backoff, so a new leader continues. Each
router responds to HTTP-01 with the token and the account's thumbprint, so a challenge needs no shared state.
`choice.py` decides which certificate a host gets.
"""
