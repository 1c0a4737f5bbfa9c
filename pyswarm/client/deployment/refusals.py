"""Finds the lines in the compose files for which a manager refuses a stack.

Only managers know all rules, and they see specs, not files. So the keys are left out in turn, until the error changes.
"""

import json
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial

from core.errors import InvalidArgument
from pyswarm.client.compose.document import Items, Place, StackError, Table
from pyswarm.client.compose.load import Stack
from pyswarm.client.compose.names import object_name, service_name
from pyswarm.client.compose.section import Section
from pyswarm.client.compose.services import service_body
from pyswarm.client.connection import Client, path_to
from pyswarm.client.errors import BAD_REQUEST, ApiError, OperationFailed
from pyswarm.client.reads import Read
from pyswarm.client.texts.teams import default_limit_notes
from pyswarm.common import api


def policy_read(
    name: str, services: Sequence[api.ServiceSpec], networks: Sequence[api.NetworkSpec], intent: str
) -> Read[api.PolicyReview]:
    """Return the request for `check_policy`. `intent` names a refusal in the audit trail."""
    return Read(_policy_path(name), {"intent": intent}, {"Services": services, "Networks": networks})


def _policy_path(name: str) -> str:
    return f"{path_to('/pyswarm/stacks', name)}/policy"


def check_policy(client: Client, stack: Stack, name: str, read: Read[api.PolicyReview]) -> list[str]:
    """Raise OperationFailed with all that the stack's team refuses. Otherwise, return notes on its default limits.

    Invalid specs are left to `refusals_with_lines`.
    """
    policy = _Policy(client, stack, name)
    review = policy.review(read)
    if review is None:
        return []
    if review["Refusals"]:
        lines = [policy.with_line(refusal) for refusal in review["Refusals"]]
        raise OperationFailed("\n".join([*lines, *_advice(review), *default_limit_notes(review)]))
    return default_limit_notes(review)


def _advice(review: api.PolicyReview) -> Iterator[str]:
    refusals = review["Refusals"]
    flags = [refusal["Flag"] for refusal in refusals if refusal["Flag"]]
    if flags:
        share = "this" if len(flags) == len(refusals) else f"{len(flags)} of these {len(refusals)}"
        command = " ".join(["pyswarm team update", review["Team"], *dict.fromkeys(flags)])
        yield f"Change the files, or ask an admin to allow {share} with `{command}`"
    risky = dict.fromkeys(refusal["Flag"] for refusal in refusals if refusal["CanGiveRoot"])
    if risky:
        yield f"With {' or '.join(risky)}, the team's deployers may become root on the nodes."


class _Policy:
    """Asks a manager about the specs of the stack `name`."""

    def __init__(self, client: Client, stack: Stack, name: str) -> None:
        self._client = client
        self._stack = stack
        self._name = name
        self._reviews: dict[str, api.PolicyReview | None] = {}
        """By the service's spec as JSON. The searches for a service's refusals try mostly the same specs."""

    def review(self, read: Read[api.PolicyReview]) -> api.PolicyReview | None:
        """Return None if a spec is invalid."""
        try:
            return self._client.ask(read)
        except ApiError as error:
            if error.status != BAD_REQUEST:
                raise
            return None

    def with_line(self, refusal: api.PolicyRefusal) -> str:
        """Return the refusal's message, after its place in the files."""
        subject = (refusal["Type"], refusal["Name"])
        message = refusal["Message"]
        for key, table in self._stack.services.items():
            if subject == ("service", service_name(self._name, key)):
                place, path = table.place, f"services.{key}"
                is_refused = partial(self._is_refused, key, refusal)
                if is_refused():  # otherwise, the deployment has added the cause
                    place, path = _cause(table, place, path, is_refused)
                return StackError(place, path, message).message
        for key, table in self._stack.networks.items():
            path = f"networks.{key}"
            if subject == ("network", object_name(self._name, key, Section(table, path))):
                return StackError(table.place, path, message).message
        return message

    def _is_refused(self, key: str, refusal: api.PolicyRefusal) -> bool:
        try:
            spec = service_body(self._stack, self._name, key)
        except InvalidArgument:
            return True  # the key that was left out is required, so it shows nothing
        text = json.dumps(spec, sort_keys=True)
        if text not in self._reviews:
            self._reviews[text] = self.review(Read(_policy_path(self._name), body={"Services": [spec]}))
        review = self._reviews[text]
        return review is None or refusal in review["Refusals"]


@contextmanager
def refusals_with_lines(stack: Stack, name: str, check: Callable[[api.ServiceSpec], object]) -> Iterator[None]:
    """Turn an ApiError into a StackError, if `check` raises the same error for the body of one service."""

    def is_refused(key: str, refusal: ApiError) -> bool:
        try:
            check(service_body(stack, name, key))
        except ApiError as error:
            return error.message == refusal.message
        except InvalidArgument:
            return True  # the key that was left out is required, so it shows nothing
        return False

    try:
        yield
    except ApiError as error:
        refusal = error
        key = next((key for key in stack.services if is_refused(key, refusal)), None)
        if key is None:
            raise
        service, subject = stack.services[key], f"service {service_body(stack, name, key)['Name']}"
        place, path = _cause(service, service.place, f"services.{key}", lambda: is_refused(key, refusal))
        raise StackError(place, path, error.about(subject)) from None


def _cause(value: object, place: Place, path: str, is_refused: Callable[[], bool]) -> tuple[Place, str]:
    """Return the place and path of the innermost part of `value` without which `is_refused` is false."""
    if isinstance(value, Table):
        for key in list(value):
            part = value.pop(key)
            is_cause = not is_refused()
            value[key] = part
            if is_cause:
                return _cause(part, value.place_of(key), f"{path}.{key}", is_refused)
    elif isinstance(value, Items):
        for number in range(len(value)):
            part = value.pop(number)
            is_cause = not is_refused()
            value.insert(number, part)
            if is_cause:
                return value.places[number], f"{path}[{number}]"
    return place, path
