"""The calls for the variables that the cluster stores for a stack."""

from collections.abc import Mapping, Sequence

from core.words import shortened
from pyswarm.client.connection import ApiPath, Client, path_to
from pyswarm.client.reads import Read
from pyswarm.common import api


def stored_variables(client: Client, stack: str) -> dict[str, str]:
    return environment_of(client, stack)["Variables"]


def environment_of(client: Client, stack: str, intent: str = "") -> api.Environment:
    """Return the variables. `intent` names a refusal in the audit trail, such as `deploy`."""
    return client.ask(variables_read(stack, intent))


def undeployed_text(environment: api.Environment) -> str:
    """Return a phrase with the names of the variables that differ from the deployed ones; empty if none does."""
    stored = environment["Variables"]
    names = [name if name in stored else f"{name} (removed)" for name in environment.get("Undeployed", ())]
    return f"stored variables that are not deployed yet: {shortened(', '.join(names), 500)}" if names else ""


def variables_read(stack: str, intent: str) -> Read[api.Environment]:
    return Read(variables_path(stack), {"dryRun": True, "intent": intent} if intent else None)


def change_variables(
    client: Client, stack: str, values: Mapping[str, str], unset: Sequence[str] = (), overwrites: bool = True
) -> None:
    client.post(variables_path(stack), {"Set": values, "Unset": unset, "Overwrite": overwrites})


def variables_path(stack: str) -> ApiPath[api.Environment]:
    return ApiPath(f"{path_to('/pyswarm/stacks', stack)}/env")
