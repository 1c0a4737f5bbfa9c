"""A node's part in keeping volumes: it reports them, follows the leader's orders, and runs the jobs that copy data."""
