"""The leader's work that runs other programs: messages to receivers, backups of the cluster, and checks of backups.

The decisions are in `manager/notifications` and `manager/storage/targets.py`.
"""

from core.errors import DeadlineExceeded, Unavailable, UnknownOutcome

WITHOUT_QUORUM = (Unavailable, UnknownOutcome, DeadlineExceeded)
"""After these errors, the work is repeated, by this leader or the next."""
