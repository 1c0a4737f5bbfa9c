"""Values at the edges of specs, and what a cluster does with them.

`samples.py` has specs that together set the fields. `cases.py` changes one field at a time to each edge value
of its type. `outcomes.py` sends the cases to a cluster, and `recording.yaml` has the outcomes of a real Docker Swarm.
"""
