"""The node's daemon: joining and leaving a cluster, certificate renewal, and starting the manager on manager nodes."""
