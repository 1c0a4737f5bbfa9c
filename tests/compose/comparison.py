"""Loads one project with pyswarm and with the real Docker Compose."""

import json
import os
import re
import subprocess
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import chdir
from pathlib import Path

from core.errors import InvalidArgument
from pyswarm.client.compose.load import load
from pyswarm.client.compose.output import compose_file
from tests.support.compose_meaning import differences, of_compose, of_stack
from tests.support.system.conda import conda_program

_COMPOSE = "docker-compose=5.5.1"
_INSTALLATION = Path(__file__).parents[2] / ".clients/compose-5.5.1"
OUTCOMES: Counter[str] = Counter()
"""For the summary of the run."""
_VERSION_3 = re.compile(r"""^version: *["']?3.*$""", re.MULTILINE)
_INDENTED_AFTER_BREAK = re.compile(r'"(\\n)+ ')
"""Compose prints such a value as YAML that has lost the space, also for Compose itself."""
_DOLLAR_IN_KEY = re.compile(r'^ *".*\$.*": ', re.MULTILINE)
"""Compose prints it as `$$`, and reads that as two dollars, because keys are not interpolated."""


def compose_program() -> str:
    """Return the path of Docker Compose, and install it if necessary."""
    return os.environ.get("PYSWARM_COMPOSE") or str(conda_program(_COMPOSE, "docker-compose", _INSTALLATION))


def without_version(text: str) -> str:
    """Return the text of a file that asks for Compose's reading. Compose itself ignores the key."""
    return _VERSION_3.sub("", text)


def compare(
    folder: Path,
    paths: Sequence[str],
    variables: Mapping[str, str] = {},
    profiles: Sequence[str] = (),
    check: bool = True,
) -> list[str] | None:
    """Return the differences, or None if Compose refuses the project. pyswarm may accept more than Compose.

    What each program prints as `config` must also have the same meaning for pyswarm. Without `check`, Compose also
    accepts parts of projects, such as a service without an image.
    """
    environment = _environment(folder, variables)
    flags = [word for flag, values in (("-f", paths), ("--profile", profiles)) for it in values for word in (flag, it)]
    command = [compose_program(), *flags, "config", *([] if check else ["--no-consistency"])]
    in_json = _output([*command, "--format", "json"], folder, environment)
    with chdir(folder):
        try:
            stack = load(paths, environment, "", profiles)
        except InvalidArgument as error:
            return [f"pyswarm refuses: {error.message}"] if in_json else None
        if not in_json:
            return None
        printed = json.loads(in_json)
        name, ours = printed["name"], of_stack(stack, printed["name"])
        if found := list(differences(ours, of_compose(printed))):
            return found
        outputs = {"Compose": _output(command, folder, environment), "pyswarm": compose_file(stack, escape=True)}
        if _INDENTED_AFTER_BREAK.search(in_json) or _DOLLAR_IN_KEY.search(in_json):
            del outputs["Compose"]
        for program, text in outputs.items():
            try:
                again = load(["-"], {**stack.variables, "COMPOSE_PROFILES": "*"}, text)
                found += [f"the output of {program}: {item}" for item in differences(of_stack(again, name), ours)]
            except InvalidArgument as error:
                found.append(f"pyswarm refuses the output of {program}: {error.message}")
    return found


def printed_by_compose(folder: Path, paths: Sequence[str], variables: Mapping[str, str]) -> str:
    """Return Compose's reading in JSON, or nothing if it refuses the project."""
    command = [compose_program(), *(f"--file={path}" for path in paths), "config", "--format", "json"]
    return _output(command, folder, _environment(folder, variables))


def _environment(folder: Path, variables: Mapping[str, str]) -> dict[str, str]:
    # `config` needs no engine. The socket in the variable does not exist, so that Compose finds none.
    return {"HOME": str(folder / "home"), "DOCKER_HOST": f"unix://{folder}/none.sock", **variables}


def _output(command: Sequence[str], folder: Path, environment: Mapping[str, str]) -> str:
    """Return nothing if Compose fails or does not finish, as with some files that repeat aliases."""
    try:
        result = subprocess.run(command, cwd=folder, env=environment, capture_output=True, input=b"", timeout=20)
    except subprocess.TimeoutExpired:
        return ""
    return "" if result.returncode else result.stdout.decode()


def record(kind: str, found: list[str] | None, known: Mapping[str, str] = {}) -> None:
    """Count the outcome. Fail for a difference that matches no pattern in `known`, which has the reasons."""
    reasons = [next((known[key] for key in known if re.search(key, item)), "") for item in found or ()]
    if found is None:
        OUTCOMES[f"{kind}: refused by Compose"] += 1
    else:
        outcome = f"different: {reasons[0] if all(reasons) else 'FAILED'}" if found else "equal"
        OUTCOMES[f"{kind}: {outcome}"] += 1
    assert all(reasons), "\n".join(found or ())
