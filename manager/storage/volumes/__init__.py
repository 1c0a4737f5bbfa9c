"""The managers' decisions about volumes: homes, moves, restores, backups and standby copies. All modules are pure.

A `Volume` object has a home and a generation. The scheduler writes the home, and the task's claim on it, in the entry
that assigns the task. `orders.py` computes each node's complete orders from the store: which generations it must have,
and which jobs it runs. The node responds with a complete report, which is stored in its `Node` object. So a new leader
or a restarted agent continues any step. On the node, a marker file beside the data names the generation; only the
stored generation decides which copy is the volume. A move or restore fills a copy on the target, stops the tasks, and
then changes home and generation in one entry.
"""
