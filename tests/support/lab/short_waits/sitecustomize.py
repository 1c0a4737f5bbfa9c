"""With this folder in PYTHONPATH, a daemon's waits of five minutes take 40 s."""

from core import timing
from core.clock import SECOND

timing.LONGEST_NODE_WAIT = timing.RETRY_LIMIT = 40 * SECOND
