"""Commands for stacks."""

from pyswarm.cli.parsing.commands import Group

stack = Group(
    "stack",
    {
        "cancel": ("pyswarm.cli.stack.releases", "cancel", "End the stack's running release, and revert it"),
        "config": ("pyswarm.cli.stack.show", "config", "Output the final config file, after merges and interpolations"),
        "deploy": ("pyswarm.cli.stack.deploy", "deploy", "Deploy a new stack or update an existing stack"),
        "explain": ("pyswarm.cli.stack.explain", "explain", "Show why services of the stack do not run as specified"),
        "logs": ("pyswarm.cli.stack.logs", "logs", "Fetch the logs of the stack's services"),
        "ls": ("pyswarm.cli.stack.show", "list_stacks", "List stacks"),
        "plan": ("pyswarm.cli.stack.plan", "plan", "Show what `deploy` would change"),
        "ps": ("pyswarm.cli.stack.show", "ps", "List the tasks in the stack"),
        "releases": ("pyswarm.cli.stack.releases", "releases", "List the stack's releases"),
        "restart": ("pyswarm.cli.stack.restart", "restart", "Restart all services or some, like a deployment"),
        "rm": ("pyswarm.cli.stack.remove", "remove", "Remove one or more stacks"),
        "rollback": ("pyswarm.cli.stack.rollback", "rollback", "Return the stack to an earlier release"),
        "run": ("pyswarm.cli.stack.run", "run", "Run a command once in a new container of a service"),
        "services": ("pyswarm.cli.stack.show", "services", "List the services in the stack"),
        "start": ("pyswarm.cli.stack.stop_and_start", "start", "Start stopped services again"),
        "stop": ("pyswarm.cli.stack.stop_and_start", "stop", "Stop all services or some, and keep their data"),
    },
    help="Manage stacks.",
)
