"""The control API. The leader validates and executes users' requests; other managers forward requests to the leader."""

from manager.control.api import ControlApi, Filters
from manager.control.control import Control
from manager.control.leader_forwarding import RoutedControl
from manager.control.remote import add_control_to_server
from manager.diagnosis.counts import TaskCounts
from manager.transactions.cluster import Rotations

__all__ = ["Control", "ControlApi", "Filters", "Rotations", "RoutedControl", "TaskCounts", "add_control_to_server"]
