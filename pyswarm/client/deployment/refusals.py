"""Finds the line in the compose files for which a manager refuses a service.

Only managers know all rules, and they see specs, not files. So the keys are left out in turn, until the error changes.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from core.errors import InvalidArgument
from pyswarm.client.compose.document import Items, Place, StackError, Table
from pyswarm.client.compose.load import Stack
from pyswarm.client.compose.services import service_body
from pyswarm.client.errors import ApiError
from pyswarm.common import api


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
