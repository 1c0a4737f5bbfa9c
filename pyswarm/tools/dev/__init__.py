"""Simulated hosts on one machine, each with its own network address, processes and Docker Engine.

A host consists of network, mount, PID, UTS and IPC namespaces and a cgroup; its first process is `init.py`.
The switch that connects the hosts has its own network namespace, so the machine's firewall does not affect traffic
between hosts. Requires root. Not tested on cgroup v2.
"""

from pyswarm.tools.dev.host import Host
from pyswarm.tools.dev.init import OWN_FOLDER
from pyswarm.tools.dev.lab import Lab, LabConfig
from pyswarm.tools.dev.shell import LabError

__all__ = ["OWN_FOLDER", "Host", "Lab", "LabConfig", "LabError"]
