"""The only top-level name of pyswarm's wheel. Importing it makes pyswarm's packages importable.

Other distributions also have names such as `core` and `proto`. So the wheel keeps its packages in the folder `packages`
here, which only pyswarm's processes search. In a clone, they are beside this package.
"""

import os
import sys

PACKAGES = ("core", "identity", "ingress", "manager", "proto", "pyswarm", "raft", "worker")

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "packages"))
