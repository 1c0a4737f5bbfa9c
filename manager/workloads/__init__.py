"""Jobs, cron jobs, one-off jobs, sidecars and autoscaling."""
