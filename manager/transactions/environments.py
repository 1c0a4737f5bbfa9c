"""Changes the variables that the cluster stores for a stack. Errors name variables, but never show a value."""

import re
from collections.abc import Collection, Mapping

from core.errors import AlreadyExists, InvalidArgument
from core.model import Environment
from core.settings.stacks import VARIABLE_NAME, check_size
from core.words import shortened
from manager.state.store import Transaction, View
from manager.teams.quota import within_quota

_STACK = re.compile(r"[a-zA-Z0-9][\w.-]{0,62}", re.ASCII)


def variables_of(view: View, stack: str) -> Mapping[str, str]:
    environment = view.named(Environment, stack)
    return environment.variables if environment else {}


def change(
    tx: Transaction, new_id: str, stack: str, values: Mapping[str, str], unset: Collection[str], overwrites: bool
) -> None:
    """Set and remove the named variables, and keep the others. So two users' changes do not undo each other."""
    before = variables_of(tx, stack)
    if not overwrites:
        _refuse_other_values(stack, before, values)
    kept = {name: value for name, value in before.items() if name not in unset}
    after = {**kept, **values}
    if after == before:
        return
    _check(stack, after)
    environment = tx.named(Environment, stack)
    if environment is None:
        with within_quota(tx, stack):
            tx.create(Environment(new_id, stack=stack, variables=frozendict(after)))
    elif after:
        tx.change(environment, variables=frozendict(after))
    else:
        tx.delete(Environment, environment.id)


def _refuse_other_values(stack: str, stored: Mapping[str, str], values: Mapping[str, str]) -> None:
    differing = sorted(name for name, value in values.items() if stored.get(name, value) != value)
    if differing:
        raise AlreadyExists(
            f"nothing was changed, because stack {stack} has other values for {shortened(', '.join(differing), 500)}: "
            "remove their lines from the file, or add --overwrite"
        )


def _check(stack: str, variables: Mapping[str, str]) -> None:
    if not _STACK.fullmatch(stack):
        raise InvalidArgument("invalid stack name: use up to 63 letters, digits, `-` and `_`")
    check_size(variables)
    for name, value in variables.items():
        if not re.fullmatch(VARIABLE_NAME, name):
            raise InvalidArgument("invalid variable name: use letters, digits and `_`")
        if "\0" in value:
            raise InvalidArgument(f"the value of {name} has a null character: encode it, for example with base64")
