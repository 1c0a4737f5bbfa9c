"""Limits that both the managers and the commands use."""

MAX_DATA = {"secret": 500 << 10, "config": 1000 << 10}
"""The data of a secret or config must be smaller than this number of bytes."""
MAX_FAILURES = 5
"""A node counts as faulty for a service after this number of recent failures of the service's tasks."""
SITE_PREFIX = 16
"""The prefix length of a site's or cloud network's IPv4 range. Larger routes are summaries that are mostly unused."""
MAX_REPLICAS = 100_000
MAX_SERVICE_NAME = 63
"""The length of a DNS label."""

MAX_STACK_SERVICES = 10_000
MAX_STACK_SIZE = 32 << 20
"""The limit (bytes) for the specs of a stack's services, networks, secrets and configs."""
MANY_SERVICES = 200
"""Work on more services runs in a thread or in steps, because it would delay the leader's heartbeats."""

MAX_HISTORY_NODES = 100
MAX_HISTORY_SERVICES = 1_000
"""A larger cluster records no history of its usage."""
