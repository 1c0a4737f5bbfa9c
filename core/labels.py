"""Labels that Docker's commands and pyswarm share."""

STACK = "com.docker.stack.namespace"
"""All objects of a stack, and its containers, have this label. The label's value is the stack's name."""
STACK_RECORD = ".before-last-change"
"""The end of the name of the config in which commands store a stack's earlier specs, for `stack rollback`."""
