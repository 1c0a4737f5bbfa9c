"""Finds out which tasks on other nodes this node can use. It needs no manager for this.

A node sends probes through its networks. The packet filter of the other node sends them back, so a stalled daemon
beside working containers still responds. The response also shows which tasks the node has (`frames.py`).

`tracker.py` chooses the probes and keeps their results. They have two uses:

- New clients of names, virtual IPs, ports and routes avoid the tasks that are unusable (`steering.py`). For this, a
  node probes only nodes with a task that has an alternative, and a limited number of them each second.
  After a miss, a sample of the shared networks decides whether the node is dead (`path_group.py`).
- A closed port, a wrong MTU and heavy loss are reported to the leader (`data_path.py`). For this, the leader gives each
  node up to four partners, which it probes even before any task runs.

A frame that this node has lost itself counts against no peer (`probe_socket.py`).

`relay_ports.py` also connects to the partners' relays.
"""
