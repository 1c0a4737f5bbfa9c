"""Tab completion in real shells with the script of `pyswarm completion`."""

import os

import pytest

from tests.support.commands.pyswarm_cli import COMMAND, PyswarmCli, on_a_terminal

SHELLS = {
    "bash": (["bash", "--norc", "--noprofile", "-i"], "source <(pyswarm completion bash)"),
    "zsh": (["zsh", "-f", "-i"], "autoload -U compinit; compinit -u -D; source <(pyswarm completion zsh)"),
    "fish": (["fish", "--no-config", "-i"], "pyswarm completion fish | source"),
}
COMPLETED = {
    "serv\tls": "service ls",
    "service scale w\t5": "service scale web=5",
    "service rm w\t": "service rm web",
    "exec -it w\tsh": "exec -it web sh",
    "exec ap\tsh": "exec api sh",
    "restart shop ap\t": "restart shop api",
    "deploy ap\t": "deploy api",
    "stack rollback sh\t": "stack rollback shop",
    "volume move sh\t--to v\t": "volume move shop_data --to vm",
    "volume update --placement pi\t": "volume update --placement pin",
    "node ps v\t": "node ps vm",
    "node update --role=wor\t": "node update --role=worker",
    "service create --restart-c\t": "service create --restart-condition",
    "secret inspect d\t": "secret inspect db-pass",
    "config inspect set\t": "config inspect settings",
    "service create --secret d\t": "service create --secret db-pass",
    "service update --config-rm=set\t": "service update --config-rm=settings",
    "service create --env-file myf\t": "service create --env-file myfile",
    "service create --env-file=myf\t": "service create --env-file=myfile",
    "network inspect ho\t": "network inspect host",
    "network connect ho\td\t": "network connect host db",
    "service create --network br\t": "service create --network bridge",
    "secret create new myf\t": "secret create new myfile",
    "backup --passphrase-file myf\t": "backup --passphrase-file myfile",
}
"""The text typed after `pyswarm `, and the arguments that the command gets after the completion."""
# Completion requests reach the real command. Any other call only prints its arguments.
PROGRAM = """#!/bin/sh
if [ -n "$_PYSWARM_COMPLETE" ] || [ "$1" = completion ]; then exec {command} "$@"; fi
printf 'arguments:'; printf ' %s' "$@"; echo .
"""


@pytest.fixture
async def folder(session, node, engine, socket_path, tmp_path):
    """A working directory with the command in `bin`, and a cluster with objects whose names can be completed."""
    pyswarm = PyswarmCli(socket_path)
    await pyswarm("init")
    await node.cluster.run("web")
    stack = ("stack", "deploy", "--detach", "--resolve-image=never", "-c", "-", "shop")
    await pyswarm(*stack, stdin="services: {api: {image: nginx, volumes: ['data:/d']}}\nvolumes: {data: }")
    engine.responses = {"/containers/json": [{"Names": ["/db"]}, {"Names": ["/cache"]}]}
    await pyswarm("secret", "create", "db-pass", "-", stdin="x")
    await pyswarm("config", "create", "settings", "-", stdin="x")
    (tmp_path / "bin").mkdir()
    program = tmp_path / "bin" / "pyswarm"
    program.write_text(PROGRAM.format(command=" ".join(COMMAND)))
    program.chmod(0o755)
    (tmp_path / "compose.yaml").write_text("name: shop\nservices: {api: {image: nginx}}")
    (tmp_path / "myfile").write_text("A=1\n")
    return tmp_path


@pytest.mark.parametrize("shell", SHELLS)
@pytest.mark.release
async def test_shell_completes_commands_values_names_and_files(folder, socket_path, shell):
    command, script = SHELLS[shell]
    environment = {
        "PATH": f"{folder}/bin:{os.environ['PATH']}",
        "PYTHONPATH": os.getcwd(),
        "HOME": str(folder),
        "TERM": "xterm",
        "PYSWARM_HOST": f"unix://{socket_path}",
    }
    async with on_a_terminal(command, environment, columns=200) as terminal:
        terminal.press(f"cd {folder}; {script}; echo rea''dy\r".encode())
        await terminal.shows("ready")
        for typed, arguments in COMPLETED.items():
            terminal.press(f"pyswarm {typed}\r".encode())
            await terminal.shows(f"arguments: {arguments}.")


async def test_completion_without_a_daemon_is_empty_and_silent(tmp_path):
    asked = {"_PYSWARM_COMPLETE": "bash_complete", "COMP_WORDS": "pyswarm service rm ''", "COMP_CWORD": "-1"}
    result = await PyswarmCli(tmp_path / "none.sock").run(environment=asked)
    assert (result.stdout.strip(), result.stderr) == ("", "")
