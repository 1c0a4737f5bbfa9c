"""Docker's calls about the containers of tasks on other nodes: the manager's side and the node's side."""
