"""The leader's side of the agents' sessions: heartbeats, assignments, status reports and the interface of feeds."""

from manager.dispatcher.dispatcher import Dispatcher
from manager.dispatcher.orphans import Orphans
from manager.dispatcher.relay_probes import RelayProbes
from manager.dispatcher.servicer import DispatcherServicer
from manager.dispatcher.silences import Silences

__all__ = ["Dispatcher", "DispatcherServicer", "Orphans", "RelayProbes", "Silences"]
