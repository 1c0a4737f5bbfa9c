"""Collects the containers' logs from the nodes when users request them."""

from manager.streams.logbroker.broker import LogBroker

__all__ = ["LogBroker"]
