"""The simulation in which all features meet, under the release policy `safe`.

A seed chooses a compose file (`project`), the room in the cluster and the kinds of `faults`. Then `developers` deploy
good versions and `mistakes`, and `operators` change nodes and volumes. `run` runs one seed, and `__main__` many. In
`broken_run`, most releases fail the requests of the `visitors`.

The modules `*_rules` check what pyswarm promises its users. They use none of the product's predicates, only the
`containers` that run, the `addresses` that nodes receive, the releases' records, the commands' `announcements` and a
small model of the `room` and the `memory`.

In `uneven`, the nodes differ in their clocks, architectures and links, and the cluster can lose its leader.
"""
